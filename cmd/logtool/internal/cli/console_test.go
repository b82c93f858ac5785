package cli

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"html"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/pki"
)

// browser requests the pages of a console. cmd/logtool/internal/commands/console/browser_test.cjs has a real one.
type browser struct {
	t               *testing.T
	Console, Listen string
	stop            func()
	user, password  string
	tls             *tls.Config
	header          http.Header
}

// startConsole runs logtool until the test ends.
func startConsole(t *testing.T, args ...string) *browser {
	output, w := io.Pipe()
	ctx, cancel := context.WithCancel(context.Background())
	env, status := app.System(), make(chan int, 1)
	env.Stdout = w
	if args[0] == "serve" {
		args = append(args, "--console", "127.0.0.1:0", "--disk-reserve", "0")
	}
	go func() {
		defer w.Close()
		status <- Run(ctx, env, append(args, "--listen", "127.0.0.1:0", "-o", "json", "-q"))
	}()
	b := &browser{t: t, stop: sync.OnceFunc(func() {
		cancel()
		assert.Zero(t, <-status)
	})}
	t.Cleanup(b.stop)
	require.NoError(t, json.NewDecoder(output).Decode(b))
	go io.Copy(io.Discard, output)
	return b
}

func (b *browser) broker() string { return "kafka://" + b.Listen }

func (b browser) as(user, password string) *browser {
	b.user, b.password = user, password
	return &b
}

func (b browser) with(name, value string) *browser {
	b.header = http.Header{name: {value}}
	return &b
}

// request posts a form unless it is nil, and follows no redirect.
func (b *browser) request(path string, form url.Values) (*http.Response, string) {
	b.t.Helper()
	method := http.MethodGet
	if form != nil {
		method = http.MethodPost
	}
	req, err := http.NewRequest(method, b.Console+strings.TrimPrefix(path, "/"), strings.NewReader(form.Encode()))
	require.NoError(b.t, err)
	for name, values := range b.header {
		req.Header[name] = values
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	req.Host = b.header.Get("Host")
	if b.user != "" {
		req.SetBasicAuth(b.user, b.password)
	}
	resp, err := (&http.Transport{TLSClientConfig: b.tls, DisableKeepAlives: true}).RoundTrip(req)
	require.NoError(b.t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	require.NoError(b.t, err)
	return resp, string(body)
}

var tags = regexp.MustCompile(`(?s)<option.*?</option>|<[^>]*>`)

func wordsOfPage(body string) string {
	return strings.Join(strings.Fields(html.UnescapeString(tags.ReplaceAllString(body, " "))), " ")
}

// search returns the words of all pages of a search. A page ends after some time, and a browser then requests the next.
func (b *browser) search(path string) string {
	b.t.Helper()
	return b.pages(path, `data-continue="([^"]*)`)
}

// list returns the words of all pages of a list of records. On a busy machine, even a short list may have several.
func (b *browser) list(path string) string {
	b.t.Helper()
	return b.pages(path, `rel="next" href="([^"]*)`)
}

// pages returns the words of a page and of those that follow it. The pattern captures the link to the next one.
func (b *browser) pages(path, pattern string) string {
	b.t.Helper()
	resp, body := b.request(path, nil)
	require.Equal(b.t, http.StatusOK, resp.StatusCode, path)
	link := regexp.MustCompile(pattern).FindStringSubmatch(body)
	if link == nil {
		return wordsOfPage(body)
	}
	next, err := resp.Request.URL.Parse(html.UnescapeString(link[1]))
	require.NoError(b.t, err)
	return wordsOfPage(body) + " " + b.pages(next.RequestURI(), pattern)
}

// page returns the words of a page, which must have the given status.
func (b *browser) page(status int, path string, form url.Values) string {
	b.t.Helper()
	for {
		resp, body := b.request(path, form)
		text := wordsOfPage(body)
		require.Equal(b.t, status, resp.StatusCode, "%s: %s", path, text)
		if form != nil || !strings.Contains(body, "data-pending") {
			return text
		}
	}
}

func (b *browser) get(path string) string {
	b.t.Helper()
	return b.page(http.StatusOK, path, nil)
}

func form(pairs ...string) url.Values {
	values := url.Values{}
	for i := 0; i < len(pairs); i += 2 {
		values.Add(pairs[i], pairs[i+1])
	}
	return values
}

// crawl requests the pages that links lead to, a few of each kind. None may fail.
func (b *browser) crawl() (pages int) {
	seen, kinds := map[string]bool{}, map[string]int{}
	for todo := []string{"/topics?internal=on"}; len(todo) > 0; todo = todo[1:] {
		resp, body := b.request(todo[0], nil)
		if pages++; resp.StatusCode != http.StatusOK && !strings.Contains(body, "does not show its segments") {
			b.page(http.StatusOK, todo[0], nil)
		}
		for _, m := range regexp.MustCompile(`href="(/[^"#]*)`).FindAllStringSubmatch(body, -1) {
			link := html.UnescapeString(m[1])
			if kind := regexp.MustCompile(`\d+`).ReplaceAllString(link, ""); !seen[link] && kinds[kind] < 2 {
				seen[link], todo = true, append(todo, link)
				kinds[kind]++
			}
		}
	}
	return pages
}

// startToCrawl starts a server whose internal topics have their default size only in a full run. A console
// without a server opens their partitions for each page, which takes about a second under Wine.
func startToCrawl(t *testing.T, args ...string) *browser {
	for _, topic := range []string{"offsets.topic", "transaction.state.log", "share.coordinator.state.topic"} {
		args = append(args, "--set", topic+".num.partitions="+effort.Size("2", "50"))
	}
	return startConsole(t, append([]string{"serve"}, args...)...)
}

// fillForConsole writes 300 committed records to orders, with aborted ones between them. The group billing
// has read 100 of them.
func fillForConsole(t *testing.T, b *browser, settings ...string) {
	succeeds(t, append([]string{"topics", "create", b.broker() + "/orders", "--set", "segment.bytes=4000"}, settings...)...)
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Listen), kgo.TransactionalID("t"), kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerBatchMaxBytes(1000), kgo.RetryBackoffFn(func(int) time.Duration { return time.Millisecond }))
	require.NoError(t, err)
	defer client.Close()
	for i := range 5 {
		require.NoError(t, client.BeginTransaction())
		var records []*kgo.Record
		for n := range 100 {
			records = append(records, &kgo.Record{Topic: "orders", Key: fmt.Append(nil, n), Value: fmt.Appendf(nil, "order %d.%d", i, n)})
		}
		require.NoError(t, client.ProduceSync(t.Context(), records...).FirstErr())
		require.NoError(t, client.EndTransaction(t.Context(), i%2 == 0))
	}
	succeeds(t, "offsets", "set", b.broker(), "billing", "orders", "0", "--offset", "100")
	succeeds(t, "offsets", "reset", b.broker(), "--group", "workers", "--share", "--topic", "orders", "--to-earliest", "--yes")
	eventually(t, "the last marker is written", func() bool { return strings.Contains(b.get("/topics/orders"), "Records 300 ") || len(settings) > 0 })
}

func contentOfFiles(t *testing.T, dir string) map[string][32]byte {
	files := map[string][32]byte{}
	require.NoError(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if files[path] = [32]byte{}; err == nil && e.Type().IsRegular() {
			files[path] = sha256.Sum256(testkit.ReadFile(t, path))
		}
		return err
	}))
	return files
}

func TestTheConsoleShowsAServerADirectoryAndABrokerAlike(t *testing.T) {
	effort.Slow(t)
	t.Parallel()
	data := t.TempDir()
	server := startToCrawl(t, data)
	fillForConsole(t, server)
	check := func(b *browser) {
		t.Helper()
		assert.Contains(t, b.get("/topics"), "orders 1 delete 300 ")
		assert.Regexp(t, `billing 200 \S+ Classic Empty 0 orders workers at most 505 \S+ Share Empty 0 orders `, b.get("/groups"))
		eventually(t, "the preview has counted the lag in time", func() bool {
			return strings.Contains(b.get("/groups/billing?reset=offset&to=404"), "orders-0 100 404 100 ")
		})
		assert.Regexp(t, `Size 0 503 \S+ \S+ 99 order 4.99 `, b.get("/topics/orders"))
		found := b.search(`/topics/orders?search=1\.7$&regexp=on&in=value`)
		assert.Regexp(t, `Size 0 108 \S+ \S+ 7 aborted order 1.7 9 B (Newer )?Searched .*505 of 505 `, found)
		assert.Equal(t, 1, strings.Count(found, " order "))
		found = b.search("/topics/orders?search=1.7&committed=on")
		assert.Contains(t, found, "No record matches.")
		assert.NotContains(t, found, " order ")
		assert.Contains(t, b.get("/topics/orders/settings"), "segment.bytes 4000 this topic")
		_, bytes := b.request("/download/orders/0/503?part=value", nil)
		assert.Equal(t, "order 4.99", bytes)
		assert.Greater(t, b.crawl(), 25)
	}
	listings := func() string {
		return succeeds(t, "ls", server.broker(), "-o", "json") + succeeds(t, "offsets", "list", server.broker())
	}
	before := listings()
	check(server)
	check(startConsole(t, "console", server.broker()))
	check(startConsole(t, "console", data))
	require.Equal(t, before, listings(), "browsing has changed something")

	server.stop()
	files, stopped := contentOfFiles(t, data), startConsole(t, "console", data)
	check(stopped)
	assert.Regexp(t, `billing 100 .*high watermark 505`, stopped.get("/storage"))
	assert.Regexp(t, `Find the segment .* Search the offset index .* Scan the batches .* Found offset 420 `, stopped.get("/storage/orders/0?find=420"))
	for _, path := range []string{"/new-topic", "/topics/orders/send", "/topics/orders/delete", "/topics/orders/empty", "/groups/billing/reset", "/groups/billing/delete-offsets"} {
		stopped.page(http.StatusForbidden, path, form("name", "new", "confirm", "orders", "value", "v", "offset", "orders 0 0"))
	}
	require.Equal(t, files, contentOfFiles(t, data))
	assert.Contains(t, startConsole(t, "console", filepath.Join(data, "orders-0")).get("/topics"), "orders 1 delete 300 ")
}

func TestTheConsoleShowsTiersAndAStore(t *testing.T) {
	effort.Slow(t)
	t.Parallel()
	data, store := t.TempDir(), urlOfStore(t, t.TempDir())
	server := startToCrawl(t, data, "--remote", store, "--remote-interval", "20ms")
	fillForConsole(t, server, "--set", "remote.storage.enable=true", "--set", "local.retention.bytes=1")
	eventually(t, "segments are offloaded", func() bool { return strings.Contains(server.get("/topics"), "at most") })
	assert.Contains(t, server.get("/storage/orders/0?find=5"), "Ask the remote store")
	assert.Regexp(t, `Newest restore point .* logtool restore \S+ NEW_DIR .* orders-0 0 \d+`, server.get("/backup"))
	assert.Contains(t, server.page(http.StatusNotFound, "/backup?at=2001-01-01", nil), "the oldest point is at")
	server.crawl()
	server.stop()

	inStore := startConsole(t, "console", store)
	assert.Contains(t, inStore.get("/topics"), "at most 505")
	assert.Contains(t, inStore.get("/topics/orders?go=108"), "aborted order 1.7 ")
	assert.Contains(t, inStore.get("/backup"), "orders-0 0 505")
	inStore.crawl()
	startConsole(t, "console", data, "--remote", store).crawl()
	assert.Regexp(t, `only in the remote store`, startConsole(t, "console", data).get("/topics/orders?go=start"))
}

func TestTheConsoleRefusesOtherSites(t *testing.T) {
	t.Parallel()
	b := startConsole(t, "serve", t.TempDir(), "--topic", "orders", "--console-host", "Console.Example", "--advertise", "kafka:9092")
	for host, status := range map[string]int{"attacker.example:80": 421, "localhost.attacker.example": 421, "localhost:1": 200, "[::1]:9480": 200, "console.example:8080": 200, "kafka": 200} {
		b.with("Host", host).page(status, "/topics", nil)
	}
	for _, other := range []*browser{b.with("Origin", "http://attacker.example"), b.with("Sec-Fetch-Site", "same-site"), b.with("Sec-Fetch-Site", "cross-site")} {
		other.page(http.StatusForbidden, "/topics/orders/delete", form("confirm", "orders"))
	}
	b.page(http.StatusNotFound, "/topics/orders/delete?confirm=orders", nil)
	b.page(http.StatusBadRequest, "/topics/orders/delete", form("confirm", "order"))
	resp, _ := b.request("/topics/orders", nil)
	require.Equal(t, http.StatusOK, resp.StatusCode)
	require.Regexp(t, `default-src 'self'.*frame-ancestors 'none'`, resp.Header.Get("Content-Security-Policy"))

	for want, args := range map[string][]string{
		"--allow-unauthenticated-network": {"serve", t.TempDir(), "--listen", "127.0.0.1:0", "--console", "192.0.2.1:9480"},
		"--test allows only loopback":     {"serve", "--test", "--console", "192.0.2.1:9480", "--allow-unauthenticated-network"},
		"--users with --tls-cert":         {"console", t.TempDir(), "--listen", "192.0.2.1:9480"},
		"needs --console":                 {"serve", t.TempDir(), "--listen", "127.0.0.1:0", "--console-host", "a"},
	} {
		if args[0] == "console" {
			succeeds(t, "topics", "create", args[1], "orders")
		}
		got := run(t, args...)
		assert.Equal(t, 2, got.status, args)
		assert.Contains(t, got.stderr, want)
	}
}

func TestTheConsoleAppliesTheRightsOfItsUser(t *testing.T) {
	t.Parallel()
	data, users := t.TempDir(), filepath.Join(t.TempDir(), "users.json")
	open := startConsole(t, "serve", data, "--topic", "secret")
	fillForConsole(t, open)
	open.page(http.StatusSeeOther, "/topics/secret/send", form("value", "hush"))
	succeeds(t, "offsets", "set", open.broker(), "billing", "secret", "0", "--offset", "1")
	succeeds(t, "offsets", "set", open.broker(), "secret-group", "orders", "0", "--offset", "1")
	open.stop()
	for _, args := range [][]string{{"admin", "--admin"}, {"reader"}, {"writer"}} {
		require.Zero(t, runWithInput(t, "password", append([]string{"users", "add", users}, args...)...).status)
	}
	succeeds(t, "users", "grant", users, "reader", "--read", "orders", "--group", "billing")
	succeeds(t, "users", "grant", users, "writer", "--write", "orders")

	server := startConsole(t, "serve", data, "--users", users)
	for _, b := range []*browser{server, startConsole(t, "console", data, "--users", users)} {
		resp, _ := b.request("/topics", nil)
		require.Contains(t, resp.Header.Get("WWW-Authenticate"), "Basic")
		for _, stranger := range []*browser{b, b.as("admin", "wrong"), b.as("nobody", "password")} {
			require.NotContains(t, stranger.page(http.StatusUnauthorized, "/topics", nil), data)
		}
		reader, writer := b.as("reader", "password"), b.as("writer", "password")
		for _, path := range []string{"/topics?internal=on", "/groups", "/groups/billing?reset=earliest", "/storage?internal=on", "/storage/orders/0"} {
			_, body := reader.request(path, nil)
			require.Contains(t, body, "orders", path)
			require.NotRegexp(t, "secret|__consumer", body, path)
			_, body = b.as("admin", "password").request(path, nil)
			require.Contains(t, body, "secret", path)
		}
		for _, path := range []string{"/topics/secret", "/topics/absent", "/topics/secret/0/0", "/download/secret/0/0?part=value", "/storage/secret/0", "/groups/secret-group", "/health", "/backup"} {
			reader.page(http.StatusForbidden, path, nil)
		}
		require.Contains(t, reader.get("/topics/orders/0/0"), "order 0.0")
		for _, path := range []string{"/topics/orders/0/0", "/download/orders/0/0?part=key", "/storage/orders/0/0", "/storage/orders/0?find=0", "/topics/orders/send?partition=0&offset=0"} {
			writer.page(http.StatusForbidden, path, nil)
		}
		writer.page(http.StatusSeeOther, "/topics/orders", nil)
	}

	reader, writer := server.as("reader", "password"), server.as("writer", "password")
	require.Regexp(t, `(?i)write .*orders`, reader.page(http.StatusForbidden, "/topics/orders/send", form("value", "v")))
	writer.page(http.StatusForbidden, "/topics/orders/send", form("value", "v", "topic", "secret"))
	writer.page(http.StatusSeeOther, "/topics/orders/send", form("value", "v"))
	writer.page(http.StatusForbidden, "/new-topic", form("name", "new"))
	writer.page(http.StatusForbidden, "/topics/orders/delete", form("confirm", "orders"))
	writer.page(http.StatusForbidden, "/groups/billing/reset", form("offset", "orders 0 0"))
	reader.page(http.StatusSeeOther, "/groups/billing/reset", form("offset", "orders 0 0"))
	require.Contains(t, reader.get("/groups/billing"), "Lag 301 ")

	require.Zero(t, runWithInput(t, "another", "users", "passwd", users, "reader").status)
	eventually(t, "the old password is refused", func() bool {
		resp, _ := reader.request("/topics", nil)
		return resp.StatusCode == http.StatusUnauthorized
	})
}

func TestTheConsoleTakesItsUserFromACertificate(t *testing.T) {
	t.Parallel()
	ca, users := pki.New(t), filepath.Join(t.TempDir(), "users.json")
	require.Zero(t, runWithInput(t, "password", "users", "add", users, "admin", "--admin").status)
	succeeds(t, "users", "grant", users, "CN=shop,O=Acme", "--own", "orders")
	b := startConsole(t, "serve", t.TempDir(), "--topic", "orders,secret", "--users", users, "--tls-cert", ca.Issue("server", time.Hour), "--tls-client-ca", ca.Path)
	b.tls = ca.Client(ca.Issue("shop", time.Hour))
	require.Regexp(t, `Logged in as CN=shop,O=Acme .* Topics 1 .* orders `, b.get("/topics"))
	b.page(http.StatusSeeOther, "/topics/orders/send", form("value", "v"))
	_, err := (&http.Client{Transport: &http.Transport{TLSClientConfig: ca.Client("")}}).Get(b.Console)
	require.Error(t, err)
}

func TestTheConsoleChangesOnlyWhatWasShown(t *testing.T) {
	t.Parallel()
	b := startConsole(t, "serve", t.TempDir(), "--topic", "other:2")
	fillForConsole(t, b)
	succeeds(t, "offsets", "set", b.broker(), "billing", "other", "1", "--offset", "0")

	require.Contains(t, b.page(http.StatusBadRequest, "/groups/billing/reset", form("offset", "orders 0 7", "offset", "other 1 99")), "other-1")
	require.Contains(t, b.get("/groups/billing"), "orders-0 100 ")
	require.NotContains(t, b.get("/groups"), "without a commit")
	b.page(http.StatusSeeOther, "/topics/other/send", form("partition", "0", "value", "unread"))
	require.Contains(t, b.get("/groups"), "billing 1 without a commit")
	require.Regexp(t, "without a committed offset.*: other-0 ", b.get("/groups/billing"))
	b.page(http.StatusSeeOther, "/groups/workers/reset", form("offset", "orders 0 500"))
	require.Contains(t, b.get("/groups/workers"), "orders-0 500 505 at most 5 ")

	member, err := kgo.NewClient(kgo.SeedBrokers(b.Listen), kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit(), kgo.ClientID("<b>shop"))
	require.NoError(t, err)
	defer member.Close()
	require.NoError(t, member.PollRecords(t.Context(), 1).Err())
	require.Regexp(t, `<b>shop \S*127.0.0.1 orders 0`, b.get("/groups/billing"))
	b.page(http.StatusConflict, "/groups/billing/reset", form("offset", "orders 0 0"))

	require.Contains(t, b.page(http.StatusNotFound, "/topics/other/send", form("topic", "misspelt", "value", "kept")), "kept")
	require.NotContains(t, b.get("/topics"), "misspelt")
	b.page(http.StatusConflict, "/new-topic", form("name", "orders"))
}

func TestTheConsoleNamesTheCauseOfBadInput(t *testing.T) {
	t.Parallel()
	b := startConsole(t, "serve", t.TempDir())
	fillForConsole(t, b)
	for path, want := range map[string]string{
		"/topics/orders?search=(&regexp=on":      "400 missing closing )",
		"/topics/orders?go=tomorrowish":          "400 cannot go to",
		"/topics/orders?at=0:-1":                 "400 want PARTITION:OFFSET",
		"/topics/orders?partition=7":             "404 no partition 7",
		"/topics/orders/0/99999999999999999999":  "400 want a number",
		"/topics/orders/0/505":                   "404 its next offset is 505",
		"/topics/%2e%2e%2fetc":                   "404 there is no topic",
		"/download/orders/0/0?part=3":            "400 want key, value",
		"/groups/absent":                         "404 absent",
		"/groups/billing?reset=earliest&to=50":   "400 choose whether",
		"/topics/orders?go=99999":                "200 No record is at or after that place",
		"/groups/billing?reset=offset":           "400 want a number",
		"/groups/billing?reset=time&to=soon":     "400 the time",
		"/storage/orders/0?find=100":             "404 control record",
		"/storage/orders/0?find=900":             "404 900",
		"/storage/orders/0/3":                    "404 no segment 3",
		"/static/layout.html":                    "404 not found",
		"/topics?page=-4":                        "200 orders",
		"/topics/orders?at=0:999999&began=0:-0":  "400 want PARTITION:OFFSET",
		"/topics/orders?at=0:999999&after=0:600": "200 There are no records here",
	} {
		var status int
		fmt.Sscan(want, &status)
		assert.Contains(t, b.page(status, path, nil), want[4:], path)
	}
	for want, values := range map[string]url.Values{
		"is not hex":            form("value", "zz", "value-encoding", "hex"),
		"is null, but has text": form("value", "v", "value-encoding", "null"),
		"but no name":           form("header-name", "", "header-value", "v", "header-encoding", "text"),
		"from 0 to 0":           form("partition", "1"),
		"max.message.bytes":     form("value", strings.Repeat("v", 2<<20)),
	} {
		assert.Contains(t, b.page(http.StatusBadRequest, "/topics/orders/send", values), want)
	}
	assert.Contains(t, b.page(http.StatusBadRequest, "/new-topic", form("name", "n", "settings", "retention.mss=1")), "retention.mss")
	assert.Contains(t, b.get("/topics"), "Topics 1 Partitions 1 ")
	assert.Contains(t, b.get("/topics"), "orders 1 delete 300 ")
}

func TestTheConsoleDecodesWithASchema(t *testing.T) {
	t.Parallel()
	schema := filepath.Join(t.TempDir(), "order.avsc")
	require.NoError(t, os.WriteFile(schema, []byte(`{"type":"record","name":"o","fields":[{"name":"id","type":"long"}]}`), 0o644))
	b := startConsole(t, "serve", t.TempDir(), "--topic", "orders,other", "--console-schema", "orders="+schema)
	for _, topic := range []string{"orders", "other"} {
		b.page(http.StatusSeeOther, "/topics/"+topic+"/send", form("value", "feffffffffffffffff01", "value-encoding", "hex"))
	}
	require.Contains(t, b.get("/topics/orders?search=807"), `decoded {"id":9223372036854775 807 } 10 B`)
	require.Contains(t, b.get("/topics/other"), "binary feffffffffffffffff01")
}

func TestTheConsoleShowsTheCommandThatFixesDamage(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	b := startConsole(t, "serve", data)
	fillForConsole(t, b)
	require.Contains(t, b.get("/health"), "Healthy")
	b.stop()
	testkit.Edit(t, testkit.SegmentFile(filepath.Join(data, "orders-0"), 0, ".log"), func(b []byte) []byte { b[70] ^= 1; return b })

	b = startConsole(t, "serve", data)
	require.Regexp(t, `crc mismatch .* order 0\.`, b.list("/topics/orders?go=start"))
	require.Regexp(t, `crc.* To fix it: logtool repair \S*orders-0`, b.get("/health?check=on"))
	require.NotContains(t, b.get("/health?check=on"), "Healthy")
	require.Regexp(t, `crc.* To fix it: logtool repair \S*orders-0`, b.get("/health"))
	require.Regexp(t, `Damaged .* Try: logtool repair \S*orders-0`, b.page(http.StatusInternalServerError, "/topics/orders/0/0", nil))
	require.Contains(t, b.get("/storage"), "Segment 0: damaged")
	if !staysLocked(t) {
		succeeds(t, "repair", filepath.Join(data, "orders-0"), "--yes")
		eventually(t, "the damage is gone", func() bool { return !strings.Contains(b.get("/storage"), "Segment 0: damaged") })
	}
}

func TestTopicsExistBeforeTheFirstClient(t *testing.T) {
	data := t.TempDir()
	partitions := func(b *browser) string { return regexp.MustCompile(` 0 0 B`).ReplaceAllString(b.get("/topics"), ";") }
	t.Setenv("KAFKA_CREATE_TOPICS", "users:2:3:compact, both:1:1:compact,delete,plain")
	b := startConsole(t, "serve", data, "--env", "--topic", "orders:3", "--set", "num.partitions=4")
	require.Regexp(t, `both 1 (compact,delete|delete,compact); orders 3 delete; plain 4 delete; users 2 compact;`, partitions(b))
	b.stop()

	t.Setenv("KAFKA_CREATE_TOPICS", "users:5:1:delete\nlater:2")
	t.Setenv("KAFKA_CREATE_TOPICS_SEPARATOR", `$'\n'`)
	require.Contains(t, partitions(startConsole(t, "serve", data, "--env", "--topic", "orders:1")), "later 2 delete; orders 3 delete; plain 4 delete; users 2 compact;")

	for value, want := range map[string]string{"a:0": "want 1 or more", "a/b": "a/b", "a:1:1:compacted": "compacted", "__consumer_offsets:1": "internal"} {
		t.Setenv("KAFKA_CREATE_TOPICS", value)
		empty := filepath.Join(t.TempDir(), "data")
		got := runIn(t, app.Env{Environ: os.Environ}, "serve", empty, "--env", "--listen", "127.0.0.1:0")
		assert.Equal(t, 2, got.status, value)
		assert.Regexp(t, "KAFKA_CREATE_TOPICS.*"+want, got.stderr)
		assert.NoDirExists(t, empty)
	}
}

func TestTheConsoleOpensWhatItsPathNames(t *testing.T) {
	data := filepath.Join(t.TempDir(), "data")
	require.Zero(t, run(t, "topics", "create", data, "orders", "--partitions", "2").status)
	for path, want := range map[string]string{"": "/topics", "orders": "/topics/orders", "orders-1": "/storage/orders/1"} {
		b := startConsole(t, "console", filepath.Join(data, path))
		resp, _ := b.request("/", nil)
		require.Equal(t, want, resp.Header.Get("Location"))
		b.page(http.StatusOK, want, nil)
	}
}
