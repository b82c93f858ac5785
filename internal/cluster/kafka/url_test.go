package kafka

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestParseURL(t *testing.T) {
	for arg, want := range map[string]URL{
		"kafka://a":                  {[]string{"a:9092"}, "", -1},
		"KAFKA://a:1/":               {[]string{"a:1"}, "", -1},
		"kafka://a:1,[::1]/orders-*": {[]string{"a:1", "[::1]:9092"}, "orders-*", -1},
		"kafka://[::1]:2/orders/7/":  {[]string{"[::1]:2"}, "orders", 7},
	} {
		got, err := ParseURL(arg)
		require.NoError(t, err, arg)
		require.Equal(t, want, got, arg)
	}
	for _, arg := range []string{
		"", "kafka", "kafka:/a", "kafka://", "kafka:///orders", "kafka://a:0", "kafka://a:65536", "kafka://a:", "kafka://a,", "kafka://a b", "kafka://a//0",
		"kafka://a/orders/-1", "kafka://a/orders/2147483648", "kafka://a/orders/0/1", "kafka://user:secret@a", "kafka://user:se/cret@a", "kafka://a?password=secret",
	} {
		_, err := ParseURL(arg)
		require.Error(t, err, arg)
		require.NotContains(t, err.Error(), "cret")
	}
}
