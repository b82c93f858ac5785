package packages_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/interop"
)

// launcher runs ShopTest. It then waits for the broker's process, so that the JVM's CPU time includes it.
const launcher = `
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.launcher.core.*;
import org.junit.platform.launcher.listeners.SummaryGeneratingListener;

public class Launcher {
    public static void main(String[] args) {
        var results = new SummaryGeneratingListener();
        LauncherFactory.create().execute(LauncherDiscoveryRequestBuilder.request().selectors(DiscoverySelectors.selectClass("example.ShopTest")).build(), results);
        ProcessHandle.current().children().forEach(child -> child.onExit().join());
        System.exit(results.getSummary().getTestsSucceededCount() == 1 ? 0 : 1);
    }
}`

// starter prints how long the first broker of a JVM takes to start with one topic.
const starter = `
public class Starter {
    public static void main(String[] args) {
        long start = System.nanoTime();
        var broker = new BROKER(1, 2, "orders");
        broker.afterPropertiesSet();
        System.out.println("ready in " + (System.nanoTime() - start) / 1000000);
        broker.destroy();
        System.exit(0);
    }
}`

// springProject compiles the Spring project of packages/jvm/tests with replacements in its text, and returns its class path.
func springProject(b *testing.B, broker string, replacements ...string) (classpath string) {
	dir := b.TempDir()
	// Closing the context stops the broker before the JVM ends.
	replacer := strings.NewReplacer(append(replacements, "@SpringBootTest", "@SpringBootTest @org.springframework.test.annotation.DirtiesContext")...)
	files := map[string]string{"Launcher.java": launcher, "Starter.java": strings.Replace(starter, "BROKER", broker, 1)}
	for _, name := range []string{"pom.xml", "src/main/java/example/Shop.java", "src/test/java/example/ShopTest.java"} {
		text, err := os.ReadFile("../../packages/jvm/tests/spring/" + name)
		require.NoError(b, err)
		files[filepath.Base(name)] = replacer.Replace(string(text))
	}
	for name, text := range files {
		require.NoError(b, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
	}
	run(b, dir, "mvn", "-B", "-q", "dependency:copy-dependencies", "-DoutputDirectory=jars")
	classpath = dir + ":" + dir + "/jars/*"
	run(b, dir, "javac", "-proc:none", "-cp", classpath, "-d", dir, "Launcher.java", "Starter.java", "Shop.java", "ShopTest.java")
	return classpath
}

// BenchmarkSpringTest runs one Spring Boot test that sends and receives a record, on seglog and on Spring's
// embedded Kafka. The floor is the same test on a broker that runs already, and is not counted. The benchmark
// reports medians. It installs the jars in Maven's local repository, as the manual does.
func BenchmarkSpringTest(b *testing.B) {
	work := b.TempDir()
	clone := filepath.Join(work, "seglog")
	require.NoError(b, os.MkdirAll(clone, 0o755))
	run(b, interop.Path(".."), "make", "packages", "DIST="+filepath.Join(clone, "dist"))
	run(b, clone, interop.Path("../.ci/readme"), "maven-command", "docs/start/test-jvm.md")
	b.Setenv("SEGLOG_CACHE_DIR", filepath.Join(work, "cache"))
	classpaths := map[string]string{
		"seglog": springProject(b, "io.github.seglog.spring.EmbeddedSeglogBroker"),
		"Kafka": springProject(b, "org.springframework.kafka.test.EmbeddedKafkaKraftBroker",
			"io.github.seglog.spring.EmbeddedSeglog", "org.springframework.kafka.test.context.EmbeddedKafka", "EmbeddedSeglog", "EmbeddedKafka",
			"io.github.seglog", "org.springframework.boot", "seglog-spring-boot", "spring-boot-starter-kafka-test", "<version>0.11.0</version>", ""),
	}
	withoutBroker := springProject(b, "io.github.seglog.spring.EmbeddedSeglogBroker", `@EmbeddedSeglog(topics = "orders")`, "")
	ready := func(classpath string) float64 {
		out := run(b, work, "java", "-cp", classpath, "Starter")
		m := regexp.MustCompile(`ready in (\d+)`).FindSubmatch(out)
		require.NotNil(b, m, "%s", out)
		ms, _ := strconv.ParseFloat(string(m[1]), 64)
		return ms
	}
	b.Logf("the first start, which copies logtool out of its jar: %.0f ms", ready(classpaths["seglog"]))

	figures := map[string][]float64{}
	note := func(unit string, value float64) { figures[unit] = append(figures[unit], value) }
	measure := func(name string, args ...string) {
		test, began := exec.CommandContext(b.Context(), "java", append(args, "Launcher")...), time.Now()
		out, err := test.CombinedOutput()
		require.NoError(b, err, "%s", out)
		note(name+"-test-ms", time.Since(began).Seconds()*1000)
		note(name+"-cpu-ms", (test.ProcessState.UserTime()+test.ProcessState.SystemTime()).Seconds()*1000)
	}
	for b.Loop() {
		for name, classpath := range classpaths {
			note(name+"-ready-ms", ready(classpath))
			measure(name, "-cp", classpath)
		}
		running := interop.StartServer(b, "", "--topic", "orders:2", "--sync", "never", "--set", "group.initial.rebalance.delay.ms=0")
		measure("floor", "-cp", withoutBroker, "-Dspring.kafka.bootstrap-servers="+running.Addr)
		running.Stop()
	}
	for unit, all := range figures {
		slices.Sort(all)
		b.ReportMetric(all[len(all)/2], unit)
		b.Logf("%s: %.0f to %.0f", unit, all[0], all[len(all)-1])
	}
	b.ReportMetric(0, "ns/op")
}
