package transport

import (
	"sync/atomic"
	"testing"

	"github.com/copycat-replication/copycat/internal/sys/budget"
)

// On a busy link the queue is never empty.
func TestMessageAboveTheBudgetNeedsNoEmptyQueue(t *testing.T) {
	q := sendQueue{limit: 4 << 20, pool: budget.New(1 << 20)}
	small, large := Message{Payload: make([]byte, 100)}, Message{Payload: make([]byte, 2<<20)}
	if !q.push(small) || !q.push(large) {
		t.Fatal("a queue below its share refused a message")
	}
	if q.push(small) {
		t.Error("a queue above its share took a message")
	}
}

func TestCatchUpLeavesBudgetForLiveMessages(t *testing.T) {
	for _, peers := range []int{1, 8, 32, 200} {
		pool, all := budget.New(32<<20), new(atomic.Int64)
		queues := make([]sendQueue, peers)
		for i := range queues {
			queues[i] = sendQueue{limit: 64 << 20, pool: pool, all: all}
		}
		backlog := Message{Payload: make([]byte, 256<<10), Patient: true}
		for range 100 {
			for i := range queues {
				queues[i].push(backlog)
			}
		}
		for i := range queues {
			if !queues[i].push(Message{Payload: make([]byte, 100)}) {
				t.Fatalf("%d peers: a live message was refused behind %d bytes of backlog", peers, queues[i].patient)
			}
		}
		if most := int64(max(32<<20, peers*messageSize(&backlog))); all.Load() > most {
			t.Errorf("%d peers: %d bytes of backlog, want at most %d", peers, all.Load(), most)
		}
	}
}
