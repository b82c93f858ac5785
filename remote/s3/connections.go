package s3

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync/atomic"

	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// connections sends requests, and gives up its idle connections when one has timed out or broken. A NAT or a
// firewall forgets all connections at once, so each of the others would cost another timeout.
type connections struct {
	given   s3.HTTPClient
	current atomic.Pointer[s3.HTTPClient]
}

func newConnections(given s3.HTTPClient) *connections {
	c := &connections{given: given}
	client := withoutHTTP2(given)
	c.current.Store(&client)
	return c
}

func (c *connections) Do(r *http.Request) (*http.Response, error) {
	client := c.current.Load()
	failed := func() {
		// A request that was cancelled for another reason, such as the slower of two copies, proves nothing.
		if cause := context.Cause(r.Context()); cause == nil || errors.Is(cause, context.DeadlineExceeded) {
			c.renew(client)
		}
	}
	response, err := (*client).Do(r)
	if err != nil {
		failed()
		return response, err
	}
	response.Body = watchedBody{response.Body, failed}
	return response, nil
}

// renew makes the next request use a new connection.
func (c *connections) renew(used *s3.HTTPClient) {
	if client, ok := (*used).(interface{ CloseIdleConnections() }); ok {
		client.CloseIdleConnections()
		return
	}
	// The SDK's client has no such method. Its idle connections close after their timeout.
	fresh := withoutHTTP2(c.given)
	c.current.CompareAndSwap(used, &fresh)
}

// watchedBody calls `failed` if an answer breaks off.
type watchedBody struct {
	io.ReadCloser
	failed func()
}

func (b watchedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err != nil && err != io.EOF {
		b.failed()
	}
	return n, err
}
