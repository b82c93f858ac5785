package waiting

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAStopIsNoCancellation(t *testing.T) {
	reason := errors.New("closed")
	ctx, stop := WithStop(t.Context())
	child, cancel := context.WithCancel(ctx)
	defer cancel()
	require.NoError(t, Err(child))
	stop(reason)
	require.Same(t, reason, Err(ctx))
	require.Same(t, reason, Err(child))
}
