package oneport

import (
	"context"
	"errors"
	"net"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/late"
)

func TestProgramsDialTimesOutWithItsContext(t *testing.T) {
	t.Parallel()
	ctx, p := late.Context(t, 0), Port{Dialer: new(net.Dialer).DialContext}
	if _, err := p.Dial(ctx, "127.0.0.1:0"); !errors.Is(err, context.DeadlineExceeded) || ctx.Err() == nil {
		t.Errorf("the dial has ended with %v, and its context with %v", err, ctx.Err())
	}
}
