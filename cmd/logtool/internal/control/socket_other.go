//go:build !linux && !darwin && !freebsd

package control

import (
	"context"
	"errors"
	"net"
)

func listen(string) (net.Listener, error) { return nil, errors.ErrUnsupported }

func dial(context.Context, string) (*net.UnixConn, error) { return nil, errors.ErrUnsupported }
