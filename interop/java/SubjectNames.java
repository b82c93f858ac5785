import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HexFormat;
import javax.security.auth.x500.X500Principal;
import org.apache.kafka.common.security.ssl.SslPrincipalMapper;

/** Prints the user that Kafka makes of each subject in a file. Subjects (DER) and users (UTF-8) are in hex, one a line. */
public class SubjectNames {
    public static void main(String[] args) throws Exception {
        HexFormat hex = HexFormat.of();
        SslPrincipalMapper mapper = SslPrincipalMapper.fromRules("DEFAULT");
        for (String line : Files.readAllLines(Path.of(args[0]))) {
            String user = mapper.getName(new X500Principal(hex.parseHex(line)).getName());
            System.out.println(hex.formatHex(user.getBytes(StandardCharsets.UTF_8)));
        }
    }
}
