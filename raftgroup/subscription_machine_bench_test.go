package raftgroup

import (
	"fmt"
	"io"
	"runtime"
	"testing"

	"github.com/copycat-replication/copycat/raftgroup/api"
)

// sink is a state machine that counts its changes off.
type sink struct{ room chan struct{} }

func (s sink) Apply(_ uint64, changes [][]byte) []any {
	for range changes {
		<-s.room
	}
	return nil
}

func (s sink) Capture() (func(io.Writer) error, error) {
	return func(io.Writer) error { return nil }, nil
}

func (s sink) Restore(io.Reader) error { return nil }

// BenchmarkStateMachine is BenchmarkLeader with a state machine, by Send.
func BenchmarkStateMachine(b *testing.B) {
	for _, window := range []int{1, 64, 1024} {
		b.Run(fmt.Sprint(window), func(b *testing.B) {
			h, g := aloneHost(b)
			s := sink{make(chan struct{}, window)}
			sub, err := h.Subscribe(api.SubscriptionConfig{Structure: g.Group.Structure, Machine: s})
			if err != nil {
				b.Fatal(err)
			}
			payload := make([]byte, 128)
			s.room <- struct{}{} // the first one waits for the leader and the base
			if _, err := sub.ProposeAndWait(b.Context(), payload); err != nil {
				b.Fatal(err)
			}
			var before, after runtime.MemStats
			b.SetBytes(int64(len(payload)))
			runtime.ReadMemStats(&before)
			b.ResetTimer()
			for range b.N {
				s.room <- struct{}{}
				if err := sub.Send(b.Context(), payload); err != nil {
					b.Fatal(err)
				}
			}
			if err := sub.Unsubscribe(b.Context()); err != nil {
				b.Fatal(err)
			}
			b.StopTimer()
			runtime.ReadMemStats(&after)
			b.ReportMetric(float64(after.Mallocs-before.Mallocs)/float64(b.N), "allocs/proposal")
			b.ReportMetric(float64(after.TotalAlloc-before.TotalAlloc)/float64(b.N), "B/proposal")
		})
	}
}
