package kafka

import (
	"context"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"
)

//go:embed pom.xml java
var project embed.FS

// ErrMissing means that Kafka's own classes cannot be run here. The error has the reason.
var ErrMissing = errors.New("cannot run Kafka's own classes here")

// lacksEnv tells the processes that Prepare's starts why it could not build.
const lacksEnv = "SEGLOG_KAFKA_LACKS"

const (
	dependencyPlugin = "org.apache.maven.plugins:maven-dependency-plugin:3.6.1"
	jmhProcessor     = "org.openjdk.jmh.generators.BenchmarkProcessor"
	buildTimeout     = 5 * time.Minute
	leastJava        = 17
)

// heap and collector are those of Kafka's start scripts (kafka-server-start.sh,
// kafka-run-class.sh).
var heap = []string{
	"-Xms1g", "-Xmx1g", "-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35",
	"-XX:+ExplicitGCInvokesConcurrent", "-XX:MaxInlineLevel=15", "-Djava.awt.headless=true",
}

// Classes are Kafka's jars and the driver compiled against them.
type Classes struct {
	classpath string
}

// Prepare builds for this process and all that it starts, and returns what is run: the
// versions of Kafka and Java. If it fails, Build does not try again in any of them, but
// returns an ErrMissing with the reason.
func Prepare(ctx context.Context) (versions string, err error) {
	versions = "Apache Kafka " + Version()
	java, err := javaVersion(ctx)
	if err == nil {
		versions += " on Java " + java
		_, err = Build(ctx)
	}
	if err == nil {
		return versions, nil
	}
	reason := strings.TrimPrefix(err.Error(), ErrMissing.Error()+": ")
	return versions, errors.Join(err, os.Setenv(lacksEnv, oneLine(reason)))
}

// oneLine is the beginning of what may be many, as Maven has them.
func oneLine(text string) string {
	const most = 300
	if text = strings.Join(strings.Fields(text), " "); len(text) > most {
		text = strings.ToValidUTF8(text[:most], "") + "..."
	}
	return text
}

// javaVersion is that of the java on the PATH. It is an ErrMissing if that is too old, or
// if a tool is not there.
func javaVersion(ctx context.Context) (string, error) {
	for _, tool := range []string{"java", "javac", "mvn"} {
		if _, err := exec.LookPath(tool); err != nil {
			return "", fmt.Errorf("%w: %w", ErrMissing, err)
		}
	}
	said, err := exec.CommandContext(ctx, "java", "-version").CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%w: java -version: %w: %s", ErrMissing, err, said)
	}
	found := regexp.MustCompile(`version "((\d+)[^"]*)"`).FindSubmatch(said)
	if found == nil {
		return "", fmt.Errorf("%w: java -version says %q", ErrMissing, said)
	}
	version := string(found[1])
	if major, _ := strconv.Atoi(string(found[2])); major < leastJava {
		return "", fmt.Errorf("%w: Java %s is on the PATH, %d or later is needed", ErrMissing, version, leastJava)
	}
	return version, nil
}

// Version is the version of Kafka that is run.
func Version() string {
	pom, err := project.ReadFile("pom.xml")
	if err != nil {
		panic(err) // it is in the binary
	}
	return versionIn(pom)
}

func versionIn(pom []byte) string {
	found := regexp.MustCompile(`<kafka\.version>(.+)</kafka\.version>`).FindSubmatch(pom)
	if found == nil {
		return ""
	}
	return string(found[1])
}

// Build has Maven fetch the jars and compiles the driver. What it makes is kept in the
// user's cache directory and used again while pom and sources are the same; then no
// network is needed. Several processes may call it at once.
func Build(ctx context.Context) (*Classes, error) {
	if reason := os.Getenv(lacksEnv); reason != "" {
		return nil, fmt.Errorf("%w: %s", ErrMissing, reason)
	}
	if _, err := javaVersion(ctx); err != nil {
		return nil, err
	}
	sum, err := fingerprint()
	if err != nil {
		return nil, err
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return nil, err
	}
	cache = filepath.Join(cache, "seglog-peer-kafka")
	c := &Classes{classpathIn(filepath.Join(cache, sum))}
	if _, err := os.Stat(filepath.Join(cache, sum)); err == nil {
		return c, nil
	}
	if err := os.MkdirAll(cache, 0o755); err != nil {
		return nil, err
	}
	// The finished folder is renamed into place: nobody sees one that is half made.
	scratch, err := os.MkdirTemp(cache, "making-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(scratch)
	if err := makeClasses(ctx, scratch); err != nil {
		return nil, err
	}
	if err := os.Rename(scratch, filepath.Join(cache, sum)); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	return c, nil
}

func classpathIn(dir string) string {
	return strings.Join([]string{filepath.Join(dir, "classes"), filepath.Join(dir, "jars", "*")}, string(os.PathListSeparator))
}

func makeClasses(ctx context.Context, dir string) error {
	if err := os.CopyFS(filepath.Join(dir, "src"), project); err != nil {
		return err
	}
	classes := filepath.Join(dir, "classes")
	if err := os.Mkdir(classes, 0o755); err != nil {
		return err
	}
	err := run(ctx, "mvn", "-q", "-B", "-f", filepath.Join(dir, "src", "pom.xml"),
		dependencyPlugin+":copy-dependencies", "-DoutputDirectory="+filepath.Join(dir, "jars"))
	if err != nil {
		return err
	}
	sources, err := filepath.Glob(filepath.Join(dir, "src", "java", "seglog", "peer", "*.java"))
	if err != nil {
		return err
	}
	args := []string{"--release", fmt.Sprint(leastJava), "-nowarn", "-encoding", "UTF-8", "-processor", jmhProcessor, "-cp", classpathIn(dir), "-d", classes}
	return run(ctx, "javac", append(args, sources...)...)
}

func fingerprint() (string, error) {
	h := sha256.New()
	err := fs.WalkDir(project, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := project.ReadFile(name)
		fmt.Fprintf(h, "%s %d\n", name, len(b))
		h.Write(b)
		return err
	})
	return hex.EncodeToString(h.Sum(nil)[:8]), err
}

func run(ctx context.Context, name string, args ...string) error {
	ctx, cancel := context.WithTimeout(ctx, buildTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, name, args...)
	dieWithUs(cmd)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", name, err, out)
	}
	return nil
}

// java is a command that runs a class of the driver.
func (c *Classes) java(ctx context.Context, main string, args ...string) *exec.Cmd {
	all := append([]string{}, heap...)
	all = append(all, "-Dfile.encoding=UTF-8", "-Dstdout.encoding=UTF-8", "-cp", c.classpath, main)
	cmd := exec.CommandContext(ctx, "java", append(all, args...)...)
	dieWithUs(cmd)
	return cmd
}
