package app

import (
	"bytes"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// Each pair of bytes is tried at each place of a word, because a carry can pass from one byte to the next.
func TestTextIsTheSameByWordsAndByBytes(t *testing.T) {
	single := func(c byte) []byte { return appendJSONText(nil, []byte{c}) }
	for at := range 18 {
		for first := range 256 {
			for _, second := range []byte("\x00\x1f !\"#[\\]~\x7f\xff") {
				text := []byte(`ab"\\"""c!#[]~ defg`)
				text[at], text[at+1] = byte(first), second
				plain := bytes.IndexFunc(text, func(r rune) bool { return r < ' ' || r > '~' })
				if plain < 0 {
					plain = len(text)
				}
				var want []byte
				for _, c := range text {
					want = append(want, single(c)...)
				}
				if got := appendJSONText(nil, text); !bytes.Equal(got, want) || PlainLen(text) != plain || PlainLen(string(text)) != plain {
					t.Fatalf("%q: got %s and %d plain bytes, want %s and %d", text, got, PlainLen(text), want, plain)
				}
			}
		}
	}
	require.Equal(t, strings.Repeat(`\"\\`, 20), string(appendJSONText(nil, strings.Repeat(`"\`, 20))))
}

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
