package offsetslog

import (
	"bytes"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
)

func TestCSVAsSpreadsheetsSaveIt(t *testing.T) {
	wide := "\xff\xfe"
	for _, r := range "büro\tt\t0\t10\r\n" {
		wide += string([]byte{byte(r), 0})
	}
	for _, text := range []string{
		"\ufeffbüro,t,0,10\r\n", "b\xfcro;t;0;10", wide, "büro,t,0,10\r\r", " büro , t , 0 , 10 \n", `"büro"; "t";"0";"10";;`,
		"sep=;\nbüro;t;0;10\n", "Offsets of 23 December;;;\n;;;\nGruppe;Thema;Partition;Stand\n\nbüro;t;0;10\n;;;\n",
		"TOPIC,PARTITION,CURRENT-OFFSET,LAG,GROUP\nt,0,10,5,büro\n", "Gruppe,topic,partition,offset\nbüro,t,0,10\n",
	} {
		got, err := ReadCSV(strings.NewReader(text), "other")
		require.NoError(t, err, "%q", text)
		require.Equal(t, []GroupOffset{{"büro", TopicPartition{"t", 0}, 10}}, got, "%q", text)
	}
	for text, says := range map[string]string{
		"t;0;1,23E+11": "is no offset", "t;0;1.000": "is no offset", "t 0 10": "commas, semicolons or tabs", "PK\x03\x04": "save it as CSV",
		"t,0,1\nsum": "line 2", "t;0;1\nt;1;1\nt,2,1": "line 3", "t,2,1\nt;0;1\nt;1;1": "line 1",
	} {
		_, err := ReadCSV(strings.NewReader(text), "g")
		require.ErrorContains(t, err, says)
	}
}

// Any text is read or refused, and any name of a group on one line survives a round trip.
func FuzzCSV(f *testing.F) {
	for _, seed := range []string{"a;b;c;d", " spaces ", "\ufeffg", `"`, "group,topic,partition,offset\ng,t,0,1"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		_, _ = ReadCSV(strings.NewReader(text), "g")
		if !utf8.ValidString(text) || len(text) > 1000 || strings.ContainsAny(text, "\r\n\x03") {
			return
		}
		want := []GroupOffset{{text, TopicPartition{"t", 0}, 1}, {text + "2", TopicPartition{"t", 0}, 2}}
		var file bytes.Buffer
		require.NoError(t, WriteCSV(&file, want))
		got, err := ReadCSV(&file, "")
		require.NoError(t, err)
		require.Equal(t, want, got)
	})
}
