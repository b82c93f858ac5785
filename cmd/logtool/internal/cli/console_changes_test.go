package cli

import (
	"html"
	"net/http"
	"net/url"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
)

var (
	postForm    = regexp.MustCompile(`(?s)method="post" action="([^"]*)".*?</form>`)
	hiddenField = regexp.MustCompile(`type="hidden" name="([^"]*)" value="([^"]*)"`)
)

// formOn returns the address and the hidden fields of the first form of a page that changes something.
func (b *browser) formOn(path string) (action string, fields url.Values) {
	b.t.Helper()
	_, body := b.request(path, nil)
	found := postForm.FindStringSubmatch(body)
	require.NotNil(b.t, found, body)
	fields = url.Values{}
	for _, m := range hiddenField.FindAllStringSubmatch(found[0], -1) {
		fields.Add(m[1], html.UnescapeString(m[2]))
	}
	return html.UnescapeString(found[1]), fields
}

func appendLines(t *testing.T, to string, lines ...string) {
	t.Helper()
	require.Zero(t, runWithInput(t, strings.Join(lines, "\n")+"\n", "append", to).status)
}

func TestEmptyingATopicDeletesOnlyTheRecordsOfItsPreview(t *testing.T) {
	t.Parallel()
	b := startConsole(t, "serve", t.TempDir(), "--topic", "orders:2")
	succeeds(t, "topics", "create", b.broker()+"/users", "--set", "cleanup.policy=compact")
	orders := b.broker() + "/orders"
	appendLines(t, orders+"/0", "a", "b")
	appendLines(t, orders+"/1", "c")
	succeeds(t, "offsets", "set", b.broker(), "behind", "orders", "0", "--offset", "1")
	succeeds(t, "offsets", "set", b.broker(), "done", "orders", "0", "--offset", "2")
	producer, err := kgo.NewClient(kgo.SeedBrokers(b.Listen), kgo.TransactionalID("t"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	require.NoError(t, err)
	defer producer.Close()
	require.NoError(t, producer.BeginTransaction())
	require.NoError(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Partition: 1, Value: []byte("open")}).FirstErr())

	require.Regexp(t, `orders-0 0 2 2 orders-1 0 an open transaction begins here 1 1 .* never will: behind Records`, b.get("/topics/orders/empty"))
	action, fields := b.formOn("/topics/orders/empty")
	appendLines(t, orders+"/0", "later")
	b.page(http.StatusSeeOther, action, fields)
	require.NoError(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
	require.Equal(t, "later\nopen\n", succeeds(t, "cat", orders))

	succeeds(t, "topics", "delete", b.broker(), "orders", "--yes")
	succeeds(t, "topics", "create", orders, "--partitions", "2")
	appendLines(t, orders+"/0", "x", "y", "z")
	fields.Del("once") // as if the form had not been submitted yet
	require.Contains(t, b.page(http.StatusConflict, action, fields), "deleted and created again")
	require.Equal(t, "x\ny\nz\n", succeeds(t, "cat", orders))

	require.Contains(t, b.get("/topics/orders/settings"), "Empty this topic")
	require.NotContains(t, b.get("/topics/users/settings"), "Empty this topic")
	require.Contains(t, b.page(http.StatusBadRequest, "/topics/users/empty", nil), "only compacted")
}

func TestGroupsChangeOnlyInThePartitionsOfAPreview(t *testing.T) {
	t.Parallel()
	b := startConsole(t, "serve", t.TempDir(), "--topic", "orders:2,other")
	commit := func(topic, partition, offset string) {
		succeeds(t, "offsets", "set", b.broker(), "g", topic, partition, "--offset", offset)
	}
	for _, tp := range [][2]string{{"orders", "0"}, {"orders", "1"}, {"other", "0"}} {
		appendLines(t, b.broker()+"/"+tp[0]+"/"+tp[1], "a", "b")
		commit(tp[0], tp[1], "1")
	}
	confirm := func(path string) {
		action, fields := b.formOn(path)
		b.page(http.StatusSeeOther, action, fields)
	}
	offsets := func() string { return succeeds(t, "offsets", "export", b.broker(), "--group", "g") }

	confirm("/groups/g?reset=latest&topic=orders&partition=1")
	require.Equal(t, "orders,0,1\norders,1,2\nother,0,1\n", offsets())
	confirm("/groups/g?delete=on&topic=orders&partition=0")
	require.Equal(t, "orders,1,2\nother,0,1\n", offsets())
	b.page(http.StatusBadRequest, "/groups/g?reset=latest&partition=1", nil)
	b.page(http.StatusBadRequest, "/groups/g?delete=on&topic=orders&partition=0", nil)

	action, fields := b.formOn("/groups/g?delete=on")
	commit("other", "0", "2")
	require.Contains(t, b.page(http.StatusConflict, action, fields), "out of date")
	require.Equal(t, "orders,1,2\nother,0,2\n", offsets())
	confirm("/groups/g?delete=on")
	b.page(http.StatusNotFound, "/groups/g", nil)

	succeeds(t, "offsets", "reset", b.broker(), "--group", "workers", "--share", "--topic", "orders", "--topic", "other", "--to-earliest", "--yes")
	b.page(http.StatusBadRequest, "/groups/workers?delete=on&topic=orders&partition=0", nil)
	confirm("/groups/workers?delete=on&topic=orders")
	require.NotContains(t, b.get("/groups/workers"), "orders-")
	confirm("/groups/workers?delete=on")
	require.Contains(t, b.get("/groups"), "There are no groups")
}

func TestSendingAgainKeepsThePartitionOnlyWithTheTopicAndTheKey(t *testing.T) {
	t.Parallel()
	b := startConsole(t, "serve", t.TempDir(), "--topic", "orders:8,other:8")
	send := func(path string, fields url.Values, topic, key string) string {
		fields.Set("topic", topic)
		fields.Set("key", key)
		resp, _ := b.request(path, fields)
		require.Equal(t, http.StatusSeeOther, resp.StatusCode)
		return strings.Split(resp.Header.Get("Location"), "/")[3]
	}
	ofK, ofL := send("/topics/other/send", form(), "other", "k"), send("/topics/other/send", form(), "other", "l")
	require.NotContains(t, []string{ofK, ofL}, "7")
	require.Equal(t, "7", send("/topics/orders/send", form("partition", "7"), "orders", "k"))

	_, page := b.request("/topics/orders/send?partition=7&offset=0", nil)
	require.Regexp(t, `name="partition"[^>]* value=""`, page)
	action, fields := b.formOn("/topics/orders/send?partition=7&offset=0")
	assert.Equal(t, "7", send(action, fields, "orders", "k"))
	assert.Equal(t, ofK, send(action, fields, "other", "k"))
	assert.Equal(t, ofL, send(action, fields, "orders", "l"))
}

func TestTheConsoleOffersOnlyTheChangesThatItsUserMayMake(t *testing.T) {
	t.Parallel()
	data, users := t.TempDir(), filepath.Join(t.TempDir(), "users.json")
	open := startConsole(t, "serve", data, "--topic", "orders")
	appendLines(t, open.broker()+"/orders", "a")
	succeeds(t, "offsets", "set", open.broker(), "billing", "orders", "0", "--offset", "0")
	open.stop()
	for _, args := range [][]string{{"admin", "--admin"}, {"reader"}, {"relay"}} {
		require.Zero(t, runWithInput(t, "password", append([]string{"users", "add", users}, args...)...).status)
	}
	succeeds(t, "users", "grant", users, "reader", "--read", "orders", "--group", "billing")
	succeeds(t, "users", "grant", users, "relay", "--read", "orders", "--group", "billing", "--write", "copies")
	server := startConsole(t, "serve", data, "--users", users)

	offers := regexp.MustCompile(`Create a topic|Settings Send|Send again|Empty this topic|Delete this topic|Reset to|Preview the deletion`)
	offered := func(b *browser) (all []string) {
		for _, path := range []string{"/topics", "/topics/orders/settings", "/topics/orders/0/0", "/groups/billing"} {
			all = append(all, offers.FindAllString(b.get(path), -1)...)
		}
		return all
	}
	assert.Len(t, offered(server.as("admin", "password")), 7)
	assert.Equal(t, []string{"Reset to"}, offered(server.as("reader", "password")))
	assert.Equal(t, []string{"Create a topic", "Send again", "Reset to"}, offered(server.as("relay", "password")), "--write also allows creating that topic")

	admin, reader := server.as("admin", "password"), server.as("reader", "password")
	for _, path := range []string{"/topics/orders/empty", "/groups/billing?delete=on", "/new-topic", "/topics/orders/send"} {
		reader.page(http.StatusForbidden, path, nil)
		action, fields := admin.formOn(path)
		fields.Set("name", "new")
		reader.page(http.StatusForbidden, action, fields)
	}
	require.Contains(t, admin.get("/groups/billing"), "Lag 1 ")
}

func TestThePreviewOfAResetDoesNotApplyToATopicThatWasCreatedAgain(t *testing.T) {
	t.Parallel()
	b := startConsole(t, "serve", t.TempDir(), "--topic", "orders,other")
	orders := b.broker() + "/orders"
	appendLines(t, orders, "a", "b")
	succeeds(t, "offsets", "set", b.broker(), "billing", "other", "0", "--offset", "0")
	action, fields := b.formOn("/groups/billing?reset=latest&topic=orders")
	appendLines(t, orders, "c")
	b.page(http.StatusSeeOther, action, fields)
	require.Contains(t, b.get("/groups/billing"), "orders-0 2 ")

	succeeds(t, "topics", "delete", b.broker(), "orders", "--yes")
	succeeds(t, "topics", "create", orders)
	appendLines(t, orders, "x", "y", "z")
	fields.Del("once") // as if the form had not been submitted yet
	require.Contains(t, b.page(http.StatusConflict, action, fields), "deleted and created again")
	require.NotContains(t, b.get("/groups/billing"), "orders-0 2 ")
}

func TestADeleteFormThatWasLeftOpenDeletesNoNewerTopic(t *testing.T) {
	t.Parallel()
	b := startConsole(t, "serve", t.TempDir(), "--topic", "orders")
	submit := func(status int, meanwhile func()) {
		action, fields := b.formOn("/topics/orders/settings")
		fields.Set("confirm", "orders")
		meanwhile()
		b.page(status, action, fields)
	}
	submit(http.StatusConflict, func() {
		succeeds(t, "topics", "delete", b.broker()+"/orders", "--yes")
		succeeds(t, "topics", "create", b.broker()+"/orders")
	})
	submit(http.StatusSeeOther, func() {})
	require.Equal(t, 4, run(t, "topics", "describe", b.broker()+"/orders").status)
}
