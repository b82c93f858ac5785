package offsetslog

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestReadCSVAcceptsSpreadsheetExports(t *testing.T) {
	wide := "\xff\xfe"
	for _, r := range "büro\tt\t0\t10\r\n" {
		wide += string([]byte{byte(r), 0})
	}
	for _, text := range []string{
		"\ufeffbüro,t,0,10\r\n", "b\xfcro;t;0;10", wide, "büro,t,0,10\r\r", "büro,t,0.0,10.00", " büro , t , 0 , 10 \n", `"büro"; "t";"0";"10";;`,
		"sep=;\nbüro;t;0;10\n", "Offsets of 23 December;;;\n;;;\nGruppe;Thema;Partition;Stand\n\nbüro;t;0;10\n;;;\n",
		"TOPIC,PARTITION,CURRENT-OFFSET,LAG,GROUP\nt,0,10,5,büro\n", "Gruppe,topic,partition,offset\nbüro,t,0,10\n",
	} {
		got, err := ReadCSV(strings.NewReader(text), "other")
		require.NoError(t, err, "%q", text)
		require.Equal(t, []GroupOffset{{"büro", TopicPartition{"t", 0}, 10}}, got, "%q", text)
	}
	for text, says := range map[string]string{
		"t;0;1,23E+11": "is not an offset", "t;0;1.000": "is not an offset", "t 0 10": "commas, semicolons or tabs", "PK\x03\x04": "save it as CSV",
		"t,0,1\nsum": "line 2", "t;0;1\nt;1;1\nt,2,1": "line 3", "t,2,1\nt;0;1\nt;1;1": "line 1",
	} {
		_, err := ReadCSV(strings.NewReader(text), "g")
		require.ErrorContains(t, err, says)
	}
}

func TestCSVKeepsNamesAsText(t *testing.T) {
	for name, field := range map[string]string{
		"=1+2": "'=1+2", "+1": "'+1", "-g": "'-g", "@g": "'@g", " =1": "' =1", "＝1": "'＝1", "'=1": "''=1", `=A("b",1)`: `"'=A(""b"",1)"`,
		"a\r\nb\x1b\x00": `'a\r\nb\x1b\x00`, "\t=1": `'\t=1`, "\u202eg": `'\u202eg`, "\xff": `'\xff`, `'a\n`: `''a\\n`,
		"'tis": "'tis", `a\nb`: `a\nb`, "a=b-c": "a=b-c", "größe": "größe",
	} {
		want := []GroupOffset{{name, TopicPartition{"t", 0}, 1}, {"g", TopicPartition{name, 0}, 2}}
		var file bytes.Buffer
		require.NoError(t, WriteCSV(&file, want))
		require.Equal(t, field+",t,0,1\ng,"+field+",0,2\n", file.String())
		got, err := ReadCSV(&file, "")
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
}

func TestCSVWithoutEscapesIsReadAsItIs(t *testing.T) {
	for _, name := range []string{"=1+2", "-g", "a\nb", "\tg", "\x1b[2J", "'tis", "'", `DOMAIN\new`, `'a\q`, `'\x41`} {
		got, err := ReadCSV(strings.NewReader(`"`+name+`",t,0,1`+"\n"), "")
		require.NoError(t, err)
		require.Equal(t, []GroupOffset{{name, TopicPartition{"t", 0}, 1}}, got)
	}
}

// Any text is read or refused, and any name of a group survives a round trip.
func FuzzCSV(f *testing.F) {
	for _, seed := range []string{"a;b;c;d", " spaces ", "\ufeffg", `"`, "group,topic,partition,offset\ng,t,0,1"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		_, _ = ReadCSV(strings.NewReader(text), "g")
		if len(text) > 1000 {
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
