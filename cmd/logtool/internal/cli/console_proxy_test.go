package cli

import (
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// commands/console/browser_test.cjs has the same cases with Chromium and nginx.

func TestTheConsoleWorksUnderABasePath(t *testing.T) {
	t.Parallel()
	b := startConsole(t, "serve", t.TempDir(), "--topic", "orders", "--console-base-path", "tools/kafka/")
	require.True(t, strings.HasSuffix(b.Console, "/tools/kafka/"), b.Console)
	resp, _ := b.request("/topics/orders/send", form("value", ` href="/text`))
	require.Equal(t, "/tools/kafka/topics/orders/0/0?done=sent", resp.Header.Get("Location"))
	require.Contains(t, b.get("/topics/orders/0/0"), `href="/text`)

	stripping := *b
	stripping.Console = strings.TrimSuffix(b.Console, "tools/kafka/")
	for _, client := range []*browser{b, &stripping} {
		for _, path := range []string{"/topics", "/topics/orders?follow=on", "/topics/orders/settings", "/topics/orders/0/0", "/storage/orders/0?find=0", "/health"} {
			_, body := client.request(path, nil)
			links := regexp.MustCompile(`[\w-]+="/[^"]*`).FindAllString(body, -1)
			require.NotEmpty(t, links, path)
			for _, link := range links {
				assert.Contains(t, link, `="/tools/kafka/`, path)
			}
		}
	}
	require.Contains(t, run(t, "serve", t.TempDir(), "--listen", "127.0.0.1:0", "--console", "127.0.0.1:0", "--console-base-path", `/a"b`).stderr, "want a path such as /kafka")
}

func TestAFormPassesAProxyThatDropsThePort(t *testing.T) {
	t.Parallel()
	b := startConsole(t, "serve", t.TempDir(), "--topic", "orders", "--console-host", "console.example")
	b.header = http.Header{"Host": {"console.example"}, "Origin": {"http://console.example:8080"}}
	action, fields := b.formOn("/topics/orders/send")
	b.page(http.StatusSeeOther, action, fields)

	b.page(http.StatusForbidden, action, form("token", "guessed"))
	b.page(http.StatusForbidden, action, form("value", "v"))
	b.with("Sec-Fetch-Site", "cross-site").page(http.StatusForbidden, action, fields)
	require.Contains(t, b.get("/topics/orders"), "Records 1 ")
}

func TestAnImageOfAnotherSiteStartsNoSearchOrCheck(t *testing.T) {
	t.Parallel()
	b := startConsole(t, "serve", t.TempDir(), "--topic", "orders")
	const agent = "Mozilla/5.0"
	for _, c := range []struct {
		header http.Header
		status int
	}{
		{http.Header{"Sec-Fetch-Site": {"cross-site"}, "Sec-Fetch-Dest": {"image"}}, http.StatusForbidden},
		{http.Header{"Sec-Fetch-Site": {"same-site"}, "Sec-Fetch-Dest": {"iframe"}}, http.StatusForbidden},
		{http.Header{"Accept": {"image/avif,image/webp,*/*;q=0.8"}}, http.StatusForbidden},
		{http.Header{"User-Agent": {agent}, "Accept": {"*/*"}}, http.StatusForbidden},
		{http.Header{"Sec-Fetch-Site": {"cross-site"}, "Sec-Fetch-Dest": {"document"}}, http.StatusOK},
		{http.Header{"User-Agent": {agent}, "Accept": {"text/html,*/*;q=0.8"}}, http.StatusOK},
		{http.Header{"User-Agent": {"curl/8"}, "Accept": {"*/*"}}, http.StatusOK},
	} {
		b.header = c.header
		for _, path := range []string{"/topics/orders?search=x", "/health?check=on", "/storage/orders/0?check=on"} {
			b.page(c.status, path, nil)
		}
	}
}
