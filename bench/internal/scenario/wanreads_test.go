package scenario

import (
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/remote"
)

func TestReadSchedule(t *testing.T) {
	t.Parallel()
	var start time.Time
	for client, want := range [][]string{{"0", "3"}, {"1"}, {"2"}} {
		var values []string
		calls := readSchedule(client, 3, start, 4*time.Second)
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
		history = append(history, operation{Call: remote.Call{Op: remote.OpGet}, ended: (200 - ms) * time.Millisecond})
	}
	for percent, want := range map[float64]float64{50: 100, 99: 198, 100: 200} {
		if got := percentileRow([][]operation{history}, remote.OpGet, percent); got.Milliseconds[0] != want {
			t.Errorf("%+v, want %v", got, want)
		}
	}
}
