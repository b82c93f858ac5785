//go:build !linux && !darwin && !freebsd

package socket

import (
	"context"
	"errors"
	"net"
)

func Listen(string) (net.Listener, error) { return nil, errors.ErrUnsupported }

func Dial(context.Context, string) (*net.UnixConn, error) { return nil, errors.ErrUnsupported }
