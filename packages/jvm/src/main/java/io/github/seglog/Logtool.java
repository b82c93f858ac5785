package io.github.seglog;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.nio.file.StandardOpenOption.CREATE;
import static java.nio.file.StandardOpenOption.TRUNCATE_EXISTING;
import static java.nio.file.StandardOpenOption.WRITE;

import java.io.IOException;
import java.io.InputStream;
import java.nio.channels.Channels;
import java.nio.channels.FileChannel;
import java.nio.file.Files;
import java.nio.file.LinkOption;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.nio.file.attribute.PosixFileAttributes;
import java.nio.file.attribute.PosixFilePermissions;
import java.util.Locale;

/** Finds the program logtool. It is in a jar for each platform, and runs from a copy in a cache directory. */
final class Logtool {
    static final String BINARY_VARIABLE = "SEGLOG_BINARY";
    static final String CACHE_VARIABLE = "SEGLOG_CACHE_DIR";

    /** A file lock is held by the whole JVM. All class loaders share a string literal, so it orders their threads. */
    private static final Object EXTRACTION = "io.github.seglog.Logtool";

    private Logtool() {}

    /** Returns a setting from the system property, such as seglog.binary, or else from the variable. */
    static String option(String variable) {
        String value = System.getProperty(variable.toLowerCase(Locale.ROOT).replace('_', '.'), System.getenv(variable));
        return value == null || value.isEmpty() ? null : value;
    }

    static Path path() {
        String chosen = option(BINARY_VARIABLE);
        if (chosen != null) {
            return Path.of(chosen).toAbsolutePath();
        }
        String classifier = classifier();
        String name = classifier.startsWith("windows") ? "logtool.exe" : "logtool";
        String resource = "bin/" + classifier + "/" + name;
        try (InputStream id = Logtool.class.getResourceAsStream(resource + ".id")) {
            if (id == null) {
                throw new BrokerException("the class path has no logtool for " + classifier
                        + ". It is in io.github.seglog:seglog-logtool with that classifier: build the jars on this platform"
                        + " or with \"make dist\", or set " + BINARY_VARIABLE + " to the path of logtool");
            }
            String[] hashAndSize = new String(id.readAllBytes(), UTF_8).split(" ");
            Path program = cacheDirectory().resolve(hashAndSize[0]).resolve(name);
            synchronized (EXTRACTION) {
                extract(resource, program, Long.parseLong(hashAndSize[1]));
            }
            return program;
        } catch (IOException e) {
            throw new BrokerException("cannot copy logtool out of its jar: " + e + ". " + CACHE_VARIABLE + " names another directory for it", e);
        }
    }

    /** Returns this platform, in the names that Maven classifiers commonly have. */
    private static String classifier() {
        String system = System.getProperty("os.name");
        String cpu = System.getProperty("os.arch");
        String systemName = system.equals("Linux") ? "linux" : system.startsWith("Mac") ? "osx" : system.startsWith("Windows") ? "windows" : null;
        String cpuName = switch (cpu) {
            case "amd64", "x86_64" -> "x86_64";
            case "aarch64", "arm64" -> "aarch_64";
            default -> null;
        };
        if (systemName == null || cpuName == null) {
            throw new BrokerException("no jar has logtool for " + system + " on " + cpu
                    + ". Build it with Go, and set " + BINARY_VARIABLE + " to its path");
        }
        return systemName + "-" + cpuName;
    }

    private static Path cacheDirectory() throws IOException {
        String chosen = option(CACHE_VARIABLE);
        if (chosen != null) {
            return Path.of(chosen).toAbsolutePath();
        }
        Path home = Path.of(System.getProperty("user.home"));
        if (home.isAbsolute() && Files.isWritable(home)) {
            return home.resolve(".cache").resolve("seglog");
        }
        return privateTemporaryDirectory(); // a container's user often has no home
    }

    /** Returns a directory with a fixed name. No other user may be able to replace the program in it. */
    private static Path privateTemporaryDirectory() throws IOException {
        Path own = Files.createTempDirectory("seglog-");
        try {
            String user = Files.getOwner(own).getName();
            Path directory = own.resolveSibling("seglog-cache-" + user.replaceAll("\\W", "_"));
            if (!own.getFileSystem().supportedFileAttributeViews().contains("posix")) {
                return directory; // Windows has a temporary directory for each user
            }
            var onlyOwner = PosixFilePermissions.fromString("rwx------");
            Files.createDirectories(directory, PosixFilePermissions.asFileAttribute(onlyOwner));
            var found = Files.readAttributes(directory, PosixFileAttributes.class, LinkOption.NOFOLLOW_LINKS);
            if (!found.owner().getName().equals(user) || !found.permissions().equals(onlyOwner)) {
                throw new IOException("other users can change " + directory);
            }
            return directory;
        } finally {
            Files.delete(own);
        }
    }

    /** Copies the program unless it is there. Forked JVMs start together, and any of them may be killed. */
    private static void extract(String resource, Path program, long size) throws IOException {
        if (isComplete(program, size)) {
            return;
        }
        Path directory = Files.createDirectories(program.getParent());
        try (FileChannel lock = FileChannel.open(directory.resolve("lock"), CREATE, WRITE)) {
            lock.lock();
            if (isComplete(program, size)) {
                return;
            }
            Path partial = directory.resolve("partial");
            try (InputStream in = Logtool.class.getResourceAsStream(resource);
                    FileChannel out = FileChannel.open(partial, CREATE, WRITE, TRUNCATE_EXISTING)) {
                in.transferTo(Channels.newOutputStream(out));
                out.force(false);
            }
            partial.toFile().setExecutable(true, false);
            Files.move(partial, program, StandardCopyOption.ATOMIC_MOVE);
        }
    }

    private static boolean isComplete(Path program, long size) {
        return program.toFile().length() == size && Files.isExecutable(program);
    }
}
