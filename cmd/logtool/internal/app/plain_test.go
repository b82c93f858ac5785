package app

import (
	"bytes"
	"math/rand/v2"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTimesAreThoseOfPackageTime(t *testing.T) {
	const first, end = -62135596800000, 253402300800000
	rng := rand.New(rand.NewPCG(1, 2))
	times := []int64{first, end - 1, -2, 0, 951782400000}
	for range 10000 {
		times = append(times, first+rng.Int64N(end-first))
	}
	for _, ms := range times {
		require.Equal(t, time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.000Z07:00"), TimeText(ms))
		require.Equal(t, time.UnixMilli(ms).UTC().Format(time.RFC3339), TimeTextSeconds(ms))
	}
}

func TestCellsAreEscapedAndDoNotAllocate(t *testing.T) {
	var b bytes.Buffer
	out := newOutput(&b)
	table := out.Table(Right("N"), Left("NAME"), Left("NOTE")).Stream()
	require.NoError(t, table.Int(-10).Cell(Bad, []byte("é\x1b")).Cell("", []byte("x")).EndRow())
	require.NoError(t, table.Int(1).Cell("", nil).Cell("", []byte("y")).EndRow())
	require.NoError(t, out.Flush())
	require.Equal(t, "N  NAME  NOTE\n-10  é\\x1b  x\n  1         y\n", b.String())

	out.w.Reset(discard{})
	require.Zero(t, testing.AllocsPerRun(100, func() { _ = table.Int(1000).Cell(Bad, []byte("text")).EndRow() }))
}

func TestAPipeGetsTheFirstLineAndThenSeveralAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b bytes.Buffer
		out := newOutput(&b)
		require.NoError(t, out.Linef("1"))
		require.NoError(t, out.Linef("2"))
		require.Equal(t, "1\n", b.String())
		time.Sleep(2 * lineWait) // on the clock of synctest
		require.NoError(t, out.Linef("3"))
		require.NoError(t, out.Linef("4"))
		require.Equal(t, "1\n2\n3\n", b.String())
	})
}

func TestTheNullDeviceIsNoTerminal(t *testing.T) {
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	require.NoError(t, err)
	defer null.Close()
	require.False(t, isTerminal(null))
}
