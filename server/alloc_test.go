//go:build linux && !race

package server_test

import (
	"encoding/binary"
	"io"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestAllocationsOfARequest(t *testing.T) {
	_, c := start(t)
	c.produce("t", 0, batch(large))
	c.produce("t", 1, batch("small"))
	response := make([]byte, 2*len(large))
	allocations := func(req kmsg.Request) float64 {
		b := frame(req, 0)
		return testing.AllocsPerRun(100, func() {
			c.Write(b)
			io.ReadFull(c, response[:4])
			if _, err := io.ReadFull(c, response[:binary.BigEndian.Uint32(response)]); err != nil {
				t.Fatal(err)
			}
		})
	}
	assert.LessOrEqual(t, allocations(fetchRequest(0, 0)), 2.0)                      // in kmsg and net
	assert.LessOrEqual(t, allocations(produceRequest("t", 1, batch("a", "b"))), 3.0) // in kmsg
}
