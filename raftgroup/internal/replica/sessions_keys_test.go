package replica

import (
	"context"
	"errors"
	"testing"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// fixedAnswer is a network on which every RPC has the same result.
type fixedAnswer struct {
	api.Network
	data []byte
	err  error
}

func (a fixedAnswer) Call(context.Context, id.Node, uint16, []byte) ([]byte, error) {
	return a.data, a.err
}

// A rotation is irreversible, so no failure may pass for a node's answer that it has the key.
func TestOnlyAnAnswerShowsThatANodeHasTheKey(t *testing.T) {
	t.Parallel()
	body := func(b []byte) fixedAnswer { return fixedAnswer{data: grouplog.Marshal(&grouppb.Answer{Body: b})} }
	failure := func(err error) fixedAnswer { return fixedAnswer{data: grouplog.Marshal(new(wire.AnswerFor(err)))} }
	const noAnswer = "does not answer"
	for name, c := range map[string]struct {
		network  fixedAnswer
		obstacle string
	}{
		"it has the key":       {body(grouplog.Marshal(&grouppb.KeyResponse{})), ""},
		"it lacks the key":     {body(grouplog.Marshal(&grouppb.KeyResponse{Obstacle: "lacks it"})), "lacks it"},
		"a lost RPC":           {fixedAnswer{err: context.DeadlineExceeded}, noAnswer},
		"a refusal":            {failure(wire.ErrRefused), noAnswer},
		"no replica":           {failure(api.ErrUnknownGroup), noAnswer},
		"a busy node":          {failure(api.ErrBusy), noAnswer},
		"an untyped error":     {failure(errors.New("failed")), noAnswer},
		"a malformed envelope": {fixedAnswer{data: []byte{0xff}}, noAnswer},
		"a malformed body":     {body([]byte{0xff}), noAnswer},
	} {
		env := hostenv.New(hostenv.Config{Network: c.network})
		if got := askForKey(env, id.Node{1}, &grouppb.KeyRequest{}); got != c.obstacle {
			t.Errorf("%s: the obstacle is %q, want %q", name, got, c.obstacle)
		}
		env.Stop()
	}
}
