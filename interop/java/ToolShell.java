import java.io.BufferedReader;
import java.io.FileInputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.lang.reflect.InvocationTargetException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import org.apache.kafka.common.utils.Exit;

/**
 * Runs a tool for each line of standard input, as if in a process of its own: with its
 * own streams, exit status and shutdown hooks.
 *
 * A line is tab separated: a path, the main class, its arguments. The files of the run
 * are that path with .in, .out, .err and, last of all, .status.
 */
public class ToolShell {
    private static Integer status;
    private static final List<Runnable> hooks = new ArrayList<>();

    public static void main(String[] ignored) throws Exception {
        org.slf4j.LoggerFactory.getLogger(ToolShell.class); // binds the log to the real stderr
        Exit.setShutdownHookAdder((name, hook) -> hooks.add(hook));
        Exit.setExitProcedure((code, message) -> {
            if (status == null) status = code;
            throw new Error("exit " + code);
        });
        BufferedReader orders = new BufferedReader(new InputStreamReader(System.in));
        for (String line = orders.readLine(); line != null; line = orders.readLine()) {
            String[] fields = line.split("\t");
            status = null;
            run(fields[0], fields[1], Arrays.copyOfRange(fields, 2, fields.length));
            Files.writeString(Path.of(fields[0] + ".status"), status == null ? "0" : status.toString());
        }
    }

    private static void run(String base, String tool, String[] args) throws Exception {
        try (var in = new FileInputStream(base + ".in"); var out = new PrintStream(base + ".out"); var err = new PrintStream(base + ".err")) {
            System.setIn(in);
            System.setOut(out);
            System.setErr(err);
            try {
                Class.forName(tool).getMethod("main", String[].class).invoke(null, (Object) args);
            } catch (InvocationTargetException e) {
                if (status == null) {
                    status = 1;
                    e.getCause().printStackTrace();
                }
            }
            hooks.forEach(Runnable::run);
            hooks.clear();
        }
    }
}
