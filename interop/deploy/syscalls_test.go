package deploy_test

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// callOf has the functions that are not named after their system call. "" stands for a name that makes none.
var callOf = map[string]string{
	"CloseOnExec": "fcntl", "FcntlFlock": "fcntl", "FcntlInt": "fcntl", "Fadvise": "fadvise64", "Getdents": "getdents64",
	"GetsockoptInt": "getsockopt", "GetsockoptString": "getsockopt", "SetsockoptInt": "setsockopt", "SetsockoptString": "setsockopt",
	"MmapPtr": "mmap", "MunmapPtr": "munmap", "Pread": "pread64", "Seek": "lseek", "SendmsgN": "sendmsg", "SyncFileRange": "sync_file_range",
	"Conn": "", "Errno": "", "Major": "", "Minor": "", "Signal": "", "Syscall": "", "Syscall6": "",
}

// Under the unit, any other call fails with EPERM, and the server would fall back to a slower way in silence.
func TestTheUnitAllowsEachSystemCallThatWeMake(t *testing.T) {
	allowed := map[string]bool{}
	allow(t, allowed, strings.Fields(find(t, `^SystemCallFilter=(.*)`, read(t, "deploy/seglog.service"))))

	const ownFiles = `{{if and .Module .Module.Main}}{{range .GoFiles}}{{$.Dir}}/{{.}}{{"\n"}}{{end}}{{end}}`
	files, err := exec.Command("go", "list", "-C", "../..", "-deps", "-f", ownFiles, "./cmd/logtool").Output()
	require.NoError(t, err)
	use := regexp.MustCompile(`\b(?:unix|syscall)\.(?:SYS_(\w+)|([A-Z][a-z][[:alnum:]]*)[(),])`) // a function is called or passed
	made := map[string]bool{}
	for file := range strings.Lines(string(files)) {
		source, err := os.ReadFile(strings.TrimSpace(file))
		require.NoError(t, err)
		for _, match := range use.FindAllStringSubmatch(string(source), -1) {
			name := match[1] + match[2]
			call, renamed := callOf[name]
			if !renamed {
				call = strings.ToLower(name)
			}
			made[call] = true
			assert.True(t, call == "" || allowed[call], "%s in %s", call, file)
		}
	}
	require.True(t, made["fdatasync"] && made["mincore"], "the search finds both forms of a call")
}

// allow adds system calls, and the calls of systemd's groups, whose names begin with @.
func allow(t *testing.T, allowed map[string]bool, names []string) {
	for _, name := range names {
		seen := allowed[name]
		allowed[name] = true
		if seen || !strings.HasPrefix(name, "@") {
			continue
		}
		group, err := exec.Command("systemd-analyze", "syscall-filter", name).Output()
		require.NoError(t, err)
		allow(t, allowed, strings.Fields(regexp.MustCompile(`#.*`).ReplaceAllString(string(group), "")))
	}
}
