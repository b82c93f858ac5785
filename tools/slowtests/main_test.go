package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyTestsThatReachTheLevelSlowArePrinted(t *testing.T) {
	root := t.TempDir()
	for name, content := range map[string]string{
		"internal/testkit/level/level.go": `package level
			func AtLeast(l Level) bool { return os.Getenv("SEGLOG_TESTS") >= l }`,
		"internal/testkit/effort/effort.go": `package effort
			func Quick() bool { return !level.AtLeast(level.Slow) }
			func Size() bool { return level.AtLeast(level.Full) }`,
		"internal/testkit/kit.go": `package testkit
			var Quick Options
			func Rounds() int { return rounds() }
			func rounds() int { return effort.Quick() }`,
		"p/p_test.go": `package p
			func TestPlain() { open(testkit.Quick) }
			func TestFull() { effort.Size() }
			func TestDirect() { level.Require(t, level.Slow) }
			func TestKit() { testkit.Rounds() }
			func TestMethod() { newWorld().run() }
			func TestVariable() { os.Getenv("SEGLOG_TESTS") }`,
		"p/world_test.go": `package p
			type world struct{}
			func newWorld() *world { return nil }
			func (*world) run() { effort.Quick() }`,
		"other/p_test.go": "package p\nfunc TestSameName() { newWorld() }\nfunc newWorld() {}",
		"main/p_test.go":  "package p\nfunc TestMain() { effort.Quick() }\nfunc TestAfterMain() {}",
		"init/p_test.go":  "package p\nfunc init() { effort.Quick() }\nfunc TestAfterInit() {}",
	} {
		name = filepath.Join(root, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(name), 0o755))
		require.NoError(t, os.WriteFile(name, []byte(content), 0o644))
	}
	tests, err := slowTests(root, []string{"./p", "./other", "./main", "./init"})
	require.NoError(t, err)
	require.Equal(t, []string{"./p TestDirect", "./p TestKit", "./p TestMethod", "./p TestVariable", "./main TestAfterMain", "./init TestAfterInit"}, tests)

	_, err = slowTests(root, []string{"./gone"})
	require.ErrorContains(t, err, "./gone has no tests")
}
