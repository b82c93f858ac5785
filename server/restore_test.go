package server_test

import (
	"context"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/server"
)

// stop ends the server without a last shipment.
func (s *shipped) stop(t *testing.T) {
	s.link.Kill()
	require.NoError(t, s.srv.Shutdown(context.Background()))
	s.dir.Close() // it cannot reach the store
}

// serveWith serves a directory with exactly these options of its store.
func serveWith(t *testing.T, path string, remote seglog.RemoteOptions) *client {
	dir, err := seglog.OpenDir(path, seglog.DirOptions{Remote: remote, Served: true})
	require.NoError(t, err)
	srv, err := server.New(dir, server.Options{})
	require.NoError(t, err)
	t.Cleanup(func() {
		srv.Shutdown(context.Background())
		dir.Close() // it fails if the store lacks records
	})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	go srv.Serve(l)
	return dial(t, l.Addr().String())
}

// The store's last point is from a run with Remote.Sync, and a later run has acknowledged more.
func TestARunWithoutRemoteSyncTearsNoTransaction(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"claims", "outage", "no store", "restored copy"} {
		t.Run(kind, func(t *testing.T) {
			s := startShipped(t, simstore.New(), seglog.RemoteOptions{Sync: true})
			p := s.transactor()
			is(t, 0, p.append(12, 0))
			s.stop(t)

			path, link := s.dir.Path(), s.store.Client()
			remote := seglog.RemoteOptions{Store: link, Interval: time.Hour, Timeout: 50 * time.Millisecond}
			switch kind {
			case "claims": // no point follows the claim
				remote.Timeout = time.Minute
				puts := 0
				link.SetFaults(func(r simstore.Request) simstore.Fault {
					if r.Verb == "create" && strings.HasPrefix(r.Key, "entries/") {
						if puts++; puts > 1 {
							return simstore.Fail
						}
					}
					return simstore.None
				})
			case "outage":
				link.SetFaults(func(simstore.Request) simstore.Fault { return simstore.Fail })
			case "restored copy":
				path = t.TempDir()
				_, err := seglog.RestoreFrom(t.Context(), link, path, seglog.RestoreFromOptions{})
				require.NoError(t, err)
				fallthrough
			case "no store":
				remote = seglog.RemoteOptions{}
			}
			p.client = serveWith(t, path, remote)
			defer link.Kill()
			if kind == "claims" {
				is(t, 0, p.append(12, 1))
			} else { // the store cannot know, so this server fences the producer
				is(t, 49, p.append(12, 1))
				p = p.client.transactor()
				is(t, 0, p.append(12, 0))
			}

			p.client = s.successor(t).client
			is(t, 49, p.end(5, true).ErrorCode)
		})
	}
}

func TestARestoreOfASingleBackupTearsNoTransaction(t *testing.T) {
	t.Parallel()
	s := startShipped(t, simstore.New(), seglog.RemoteOptions{Sync: true})
	p := s.transactor()
	is(t, 0, p.append(12, 0))
	backup, path := t.TempDir(), filepath.Join(t.TempDir(), "restored")
	_, err := s.dir.Backup(t.Context(), backup)
	require.NoError(t, err)
	is(t, 0, p.append(12, 1))
	_, err = seglog.Restore(t.Context(), backup, path, nil)
	require.NoError(t, err)
	p.client = serveShipped(t, path, simstore.New(), seglog.RemoteOptions{Sync: true}).client
	is(t, 49, p.end(5, true).ErrorCode)
}
