package interop

import (
	"flag"
	"os"
	"path/filepath"
	"testing"
)

// The tests start many JVMs. A class data sharing archive halves the CPU time of a broker's start.

// beside returns the path of a file beside the folder of jars, which is the first element of a class path.
func beside(classpath, name string) string {
	return filepath.Join(filepath.SplitList(classpath)[0], "..", "..", name)
}

// archiveClasses writes an archive of the classes that a broker and its clients load.
func archiveClasses(tb testing.TB, classpath string) error {
	dir, list := tb.TempDir(), beside(classpath, "classes.list")
	b := &Broker{tb: tb, LogDir: filepath.Join(dir, "data"), properties: filepath.Join(dir, "server.properties")}
	b.writeProperties(BrokerOptions{})
	args := javaArgs(classpath, "512m", "LoadClasses", b.properties, b.Addr)
	if err := run("java", append([]string{"-XX:DumpLoadedClassList=" + list}, args...)...); err != nil {
		return err
	}
	// An archive can only cover jars at the start of the class path.
	jars := filepath.SplitList(classpath)[0]
	return run("java", "-Xshare:dump", "-XX:SharedClassListFile="+list, "-XX:SharedArchiveFile="+beside(classpath, "classes.jsa"), "-cp", jars)
}

// FastStartFlags returns the JVM flags for a short run with a class path.
func FastStartFlags(classpath string) []string {
	flags := []string{"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"}
	if bench := flag.Lookup("test.bench"); bench != nil && bench.Value.String() != "" {
		return flags // benchmarks load Kafka's classes as its users do
	}
	flags = append(flags, "-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote")
	archive := beside(classpath, "classes.jsa")
	if _, err := os.Stat(archive); err != nil {
		return flags
	}
	// Another version of Java ignores the archive, and would say so in the output that tests compare.
	return append(flags, "-XX:SharedArchiveFile="+archive, "-Xlog:cds=off")
}
