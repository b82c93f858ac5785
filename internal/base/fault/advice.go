package fault

import (
	"regexp"
	"strings"
)

// RepairCommand returns the command line that repairs a partition.
func RepairCommand(path string) string { return "logtool repair " + ShellWord(path) + " --yes" }

// ShellWord quotes a path for a shell, if necessary.
func ShellWord(path string) string {
	if plain, _ := regexp.MatchString(`^[\pL\pN_@%+=:,./\\~-]+$`, path); !plain {
		path = "'" + strings.ReplaceAll(path, "'", `'\''`) + "'"
	}
	return path
}
