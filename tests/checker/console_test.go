package checker

import (
	"fmt"
	"html"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"sync"
)

var consoleLine = regexp.MustCompile(`console on (\S+)/\n`)

// hasConsole is false if -checker.logtool names a release without the console.
var hasConsole = sync.OnceValue(func() bool {
	if *program == "" {
		return true
	}
	help, _ := exec.Command(*program, "serve", "--help").Output() // the start of the server reports a broken program
	return strings.Contains(string(help), "--console ")
})

// console requests a page of the server's console, or posts a form unless that is nil. It returns the page,
// or the path to which the console redirects. Other answers are wrong.
func (w *world) console(path string, form url.Values) string {
	var base [][]byte
	w.await("the server names its console", func() bool {
		printed, _ := os.ReadFile(w.server.log + ".out")
		base = consoleLine.FindSubmatch(printed)
		return base != nil
	})
	client := http.Client{Timeout: *patience, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	defer client.CloseIdleConnections()
	get := func() (*http.Response, error) { return client.Get(string(base[1]) + path) }
	if form != nil {
		get = func() (*http.Response, error) { return client.PostForm(string(base[1])+path, form) }
	}
	answer, err := get()
	w.must(err)
	defer answer.Body.Close()
	page, err := io.ReadAll(answer.Body)
	w.must(err)
	switch answer.StatusCode {
	case http.StatusOK:
		return string(page)
	case http.StatusSeeOther:
		route, _, _ := strings.Cut(path, "?")
		w.ran["console "+route[strings.LastIndex(route, "/")+1:]] = true
		return answer.Header.Get("Location")
	}
	w.abandon(wrongBehavior, "the console answers %s with %s: %s", path, answer.Status, regexp.MustCompile(`role="alert">.*`).Find(page))
	return ""
}

// sendInConsole sends records and browses the console while the producers are writing.
func (w *world) sendInConsole() {
	p := oneOf(w.random, partition{plain, 1}, partition{tiered, 0})
	topic, number, _ := strings.Cut(p.String(), "-")
	for range 3 {
		op := w.history.send(write{writer: "console", partition: p})
		page := w.console("/topics/"+topic+"/send", url.Values{"partition": {number}, "value": {string(op.value())}})
		offset, err := strconv.ParseInt(regexp.MustCompile(`(\d+)\?`).FindStringSubmatch(page)[1], 10, 64)
		w.must(err)
		w.history.answer(op, offset, nil)
		if got := w.console(fmt.Sprintf("/download/%s/%s/%d?part=value", topic, number, offset), nil); got != string(op.value()) {
			w.found.add(wrongBehavior, "the console has sent %q, and shows %q", op.value(), got)
		}
	}
	for _, page := range []string{"/topics", "/topics/compacted?search=1", "/topics/ledger", "/groups", "/storage", "/health"} {
		w.console(page, nil)
	}
}

func (w *world) recreateTopicInConsole() {
	w.recreateTopic()
	value := fmt.Sprint(w.random.Uint64())
	w.change(scratch, "", func() { w.console("/topics/"+scratch+"/delete", url.Values{"confirm": {scratch}}) })
	w.change(scratch, "records: ", func() { w.console("/new-topic", url.Values{"name": {scratch}, "partitions": {"1"}}) })
	w.change(scratch, "records: "+value, func() { w.console("/topics/"+scratch+"/send", url.Values{"value": {value}}) })
	w.change(scratch, "records: ", func() { w.confirmInConsole("/topics/" + scratch + "/empty") })
}

// confirmInConsole posts the form of a preview.
func (w *world) confirmInConsole(preview string) {
	form := regexp.MustCompile(`(?s)method="post" action="([^"]*)".*?</form>`).FindStringSubmatch(w.console(preview, nil))
	fields := url.Values{}
	for _, m := range regexp.MustCompile(`type="hidden" name="([^"]*)" value="([^"]*)"`).FindAllStringSubmatch(form[0], -1) {
		fields.Add(m[1], html.UnescapeString(m[2]))
	}
	w.console(html.UnescapeString(form[1]), fields)
}

func (w *world) resetInConsole() {
	w.changeOffsets()
	w.change(parked, "3", func() { w.console("/groups/"+parked+"/reset", url.Values{"offset": {"plain 0 3"}}) })
	w.change(parked, "", func() { w.confirmInConsole("/groups/" + parked + "?delete=on&topic=" + oneOf(w.random, "", plain)) })
	w.change(parked, "1", func() { w.run("offsets set", w.server.url(), parked, plain, 0, "--offset", 1) })
}
