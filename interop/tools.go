package interop

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Tools runs Kafka's command-line tools one after the other in one JVM.
type Tools struct {
	tb      testing.TB
	jvm     *Process
	orders  io.Writer
	scratch string
	runs    int
}

// StartTools starts the JVM.
func StartTools(tb testing.TB) *Tools {
	tb.Helper()
	cmd := JavaCommand(tb, Classpath(tb), "ToolShell")
	orders, err := cmd.StdinPipe()
	require.NoError(tb, err)
	return &Tools{tb: tb, scratch: tb.TempDir(), jvm: StartProcess(tb, cmd), orders: orders}
}

// Try runs a class of the package org.apache.kafka.tools, or of kafka, with the given input.
func (t *Tools) Try(stdin, class string, args ...string) (result RunResult) {
	t.tb.Helper()
	if !strings.HasPrefix(class, "kafka.") {
		class = "org.apache.kafka.tools." + class
	}
	t.runs++
	base := filepath.Join(t.scratch, strconv.Itoa(t.runs))
	read := func(kind string) string {
		b, _ := os.ReadFile(base + kind) // missing until the tool has run
		return string(b)
	}
	require.NoError(t.tb, os.WriteFile(base+".in", []byte(stdin), 0o644))
	_, err := fmt.Fprintln(t.orders, strings.Join(append([]string{base, class}, args...), "\t"))
	require.NoError(t.tb, err)
	t.jvm.Await(class+" ends", func() bool {
		result.Exit, err = strconv.Atoi(read(".status"))
		return err == nil
	})
	result.Stdout, result.Stderr = read(".out"), read(".err")
	return result
}

// Run is Try for a tool that must succeed. It returns the standard output.
func (t *Tools) Run(class string, args ...string) string {
	t.tb.Helper()
	result := t.Try("", class, args...)
	require.Zero(t.tb, result.Exit, "%s %v\n%s%s", class, args, result.Stdout, result.Stderr)
	return result.Stdout
}
