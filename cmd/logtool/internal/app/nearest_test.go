package app

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNearestCorrectsTyposAndNothingElse(t *testing.T) {
	long := strings.Repeat("a", maxWord)
	names := []string{"orders", "borders", "menu", "ab", "payments", long}
	for word, want := range map[string]string{
		"order": "orders", "ordres": "orders", "ORDERS": "orders", "bordrs": "borders", "mneu": "menu", "pyamnts": "payments", "AB": "ab",
		"borders": "", "main": "", "ac": "", "": "", "invoices": "", long + "a": "",
	} {
		require.Equal(t, want, Nearest(word, names), "%.20q", word)
	}
}
