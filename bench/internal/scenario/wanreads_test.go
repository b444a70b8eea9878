//go:build system

package scenario

import (
	"bufio"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/remote"
)

func TestReadSchedule(t *testing.T) {
	t.Parallel()
	for client, want := range [][]string{{"0", "3"}, {"1"}, {"2"}} {
		var values []string
		calls := readSchedule(client, 3, 0, 4*time.Second)
		for _, c := range calls {
			if c.Op == remote.OpPut {
				values = append(values, c.Value)
			}
		}
		if gets := len(calls) - len(values); gets != 400 || !slices.Equal(values, want) {
			t.Errorf("client %d has %d gets and puts %v", client, gets, values)
		}
	}
}

func TestPercentileRow(t *testing.T) {
	t.Parallel()
	history := []operation{putAt(0, "a", "")}
	for ms := range time.Duration(200) {
		history = append(history, operation{Call: remote.Call{Op: remote.OpGet}, Reply: remote.Reply{Took: (200 - ms) * time.Millisecond}})
	}
	for percent, want := range map[float64]float64{50: 100, 99: 198, 100: 200} {
		if got := percentileRow([][]operation{history}, remote.OpGet, percent); got.Milliseconds[0] != want {
			t.Errorf("%+v, want %v", got, want)
		}
	}
}

// TestScheduleAcrossClocks: a far node's clock is an hour ahead and gains 1 %. Each operation of the history must
// still cover the time in which it really ran, and its latency must not include the way there.
func TestScheduleAcrossClocks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const oneWay, took = 40 * time.Millisecond, time.Millisecond
		requests, in := io.Pipe()
		out, answers := io.Pipe()
		defer func() { _ = in.Close() }()
		c := &client{node: &process{in: in, lines: bufio.NewScanner(out)}, epoch: time.Now()}
		clock := func() time.Duration { return time.Hour + time.Since(c.epoch)*101/100 }
		var really []time.Duration
		go func() {
			for lines := json.NewDecoder(requests); ; {
				var r remote.Request
				if lines.Decode(&r) != nil {
					return
				}
				time.Sleep(oneWay)
				a := remote.Answer{Clock: clock()}
				for range r.Schedule {
					really = append(really, time.Since(c.epoch))
					began := clock()
					time.Sleep(took)
					a.Replies = append(a.Replies, remote.TimedReply{Reply: remote.Reply{Took: took}, Began: began, Ended: clock()})
					time.Sleep(5 * time.Second)
				}
				time.Sleep(oneWay)
				_ = json.NewEncoder(answers).Encode(a)
			}
		}()
		offset, err := c.readClock()
		if err := errors.Join(err, c.runSchedule(make([]remote.ScheduledCall, 5), offset)); err != nil || len(c.history) != 5 {
			t.Fatalf("%d operations, %v", len(c.history), err)
		}
		for i, o := range c.history {
			if covers := o.began <= really[i] && o.ended >= really[i]+took; !covers || o.ended-o.began > 400*time.Millisecond || o.Took != took {
				t.Errorf("the call at %v counts from %v to %v, and took %v", really[i], o.began, o.ended, o.Took)
			}
		}
	})
}
