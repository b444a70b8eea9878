package promotion

import (
	"context"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
)

func TestHowLongAProbeTakes(t *testing.T) {
	t.Parallel()
	type behavior func(since, silence time.Duration) sighting
	var (
		refusal          = sighting{call: syscall.ECONNREFUSED, visit: visit{ended: dialing, err: syscall.ECONNREFUSED}}
		refuses behavior = func(_, _ time.Duration) sighting { return refusal }
		silent  behavior = func(_, silence time.Duration) sighting {
			time.Sleep(silence)
			return sighting{call: context.Canceled, visit: visit{ended: dialing, err: context.Canceled, timedOut: true}}
		}
		boots behavior = func(since, _ time.Duration) sighting {
			if since < time.Second {
				return refusal
			}
			return sighting{}
		}
	)
	for name, c := range map[string]struct {
		nodes []behavior
		takes time.Duration
		want  []presence
	}{
		"all refuse":                     {[]behavior{refuses, refuses}, 0, []presence{lost, lost}},
		"all are silent":                 {[]behavior{silent, silent}, 10 * time.Second, []presence{lost, lost}},
		"one refuses, and one is silent": {[]behavior{refuses, silent}, 10 * time.Second, []presence{lost, lost}},
		"one starts during the probe":    {[]behavior{boots, silent}, 10 * time.Second, []presence{answering, lost}},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			var got []presence
			for _, seen := range sightAll(t.Context(), []id.Node{{0}, {1}}, silenceTime, func(_ context.Context, node id.Node, silence time.Duration) sighting {
				return c.nodes[node[0]](time.Since(began), silence)
			}) {
				verdict, _ := seen.judge()
				got = append(got, verdict)
			}
			if took := time.Since(began); took != c.takes || !slices.Equal(got, c.want) {
				t.Errorf("%s: verdicts %v after %v, want %v after %v", name, got, took, c.want, c.takes)
			}
		})
	}
}
