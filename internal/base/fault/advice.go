package fault

import (
	"regexp"
	"strings"
)

// RepairCommand returns the command line that repairs a partition. It quotes the path for a shell if necessary.
func RepairCommand(path string) string {
	if plain, _ := regexp.MatchString(`^[\pL\pN_@%+=:,./\\~-]+$`, path); !plain {
		path = "'" + strings.ReplaceAll(path, "'", `'\''`) + "'"
	}
	return "logtool repair " + path + " --yes"
}
