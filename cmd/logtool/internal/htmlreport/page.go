// Package htmlreport renders the page of logtool report: one file with its data, styles
// and scripts. Times are milliseconds since 1970, and -1 means none.
package htmlreport

import (
	"bytes"
	"crypto/sha256"
	_ "embed"
	"encoding/base64"
	"html/template"
	"strings"

	"github.com/seglog/seglog/cmd/logtool/internal/profile"
)

// Page is all that the report shows. The script gets it as JSON.
type Page struct {
	Title   string `json:"title"`
	MadeMs  int64  `json:"made_ms"`
	UntilMs int64  `json:"until_ms"` // the end of the last hour

	// The verdict is plain HTML, so that it shows in a viewer without scripts.
	Damaged         bool      `json:"-"`
	Missing, Starts string    `json:"-"`
	Findings        []Finding `json:"-"`
	Notes           []string  `json:"-"`

	// Free is the free space of each log directory's disk.
	Free []Free `json:"free"`

	Total        Figures       `json:"total"`
	Topics       []Topic       `json:"topics"`
	Lags         []Lag         `json:"lags"`
	Transactions []Transaction `json:"transactions"`
}

// Free is the space that is left for a log directory.
type Free struct {
	Directory string `json:"directory"`
	Bytes     int64  `json:"bytes"`
}

// Finding is something that verify has found. Fetch is the command to prefer to Fix if there is a backup.
type Finding struct{ Severity, File, Text, Fix, Fetch string }

// Figures have the keys of stat -o json.
type Figures struct {
	Partitions    int              `json:"partitions"`
	Segments      int              `json:"segments"`
	Size          int64            `json:"size"`
	OffloadedSize int64            `json:"offloaded_size,omitempty"`
	Records       int64            `json:"records"`
	CleanSize     int64            `json:"clean_size"`
	DirtySize     int64            `json:"dirty_size"`
	Scan          *profile.Summary `json:"scan"`
}

// Topic is one topic's part of the page.
type Topic struct {
	Name string `json:"name"`
	Figures
	LastHour  int64  `json:"last_hour"`
	PerHour   int64  `json:"per_hour"`
	Retention string `json:"retention"`
	DueInDay  int64  `json:"due_in_24h"`
	Held      string `json:"held"`
	Logs      []Log  `json:"logs"`
}

// Log is a partition.
type Log struct {
	Name     string    `json:"name"`
	Segments []Segment `json:"segments"`
}

// Segment is a bar on the axes of offsets and times.
type Segment struct {
	Base    int64  `json:"base"`
	Next    int64  `json:"next"`
	FirstMs int64  `json:"first_ms"`
	LastMs  int64  `json:"last_ms"`
	Size    int64  `json:"size"`
	State   string `json:"state"`
}

// Lag is how far a group is behind in a topic.
type Lag struct {
	Group   string `json:"group"`
	Topic   string `json:"topic"`
	Lag     int64  `json:"lag"`
	SinceMs int64  `json:"since_ms"`
}

// Transaction is an open transaction.
type Transaction struct {
	Log         string `json:"log"`
	ID          string `json:"id"`
	Status      string `json:"status"`
	Producer    int64  `json:"producer,string"` // too large for a JavaScript number
	FirstOffset int64  `json:"first_offset"`
	LastWriteMs int64  `json:"last_write_ms"`
}

// AddLag adds the lag of one partition. Calls for the same group and topic must be consecutive.
func (p *Page) AddLag(l Lag) {
	if n := len(p.Lags) - 1; n < 0 || p.Lags[n].Group != l.Group || p.Lags[n].Topic != l.Topic {
		p.Lags = append(p.Lags, l)
		return
	}
	sum := &p.Lags[len(p.Lags)-1]
	sum.Lag += l.Lag
	if sum.SinceMs < 0 || l.SinceMs >= 0 && l.SinceMs < sum.SinceMs {
		sum.SinceMs = l.SinceMs
	}
}

var (
	//go:embed page.html
	pageHTML string
	//go:embed page.css
	pageCSS string
	//go:embed page.js
	pageJS string
	//go:embed chartjs/chart.umd.min.js
	chartJS string
)

// HTML renders the page. Its security policy lets only its own script run, and loads nothing.
func (p *Page) HTML() ([]byte, error) {
	t, err := template.New("page").Parse(pageHTML)
	if err != nil {
		return nil, err
	}
	// A browser hashes the script with its line ends normalized.
	script := strings.ReplaceAll(chartJS+";\n"+pageJS, "\r\n", "\n")
	hash := sha256.Sum256([]byte(script))
	var html bytes.Buffer
	err = t.Execute(&html, map[string]any{
		"Page": p, "Style": template.CSS(pageCSS), "Script": template.JS(script), "Hash": base64.StdEncoding.EncodeToString(hash[:]),
	})
	return html.Bytes(), err
}
