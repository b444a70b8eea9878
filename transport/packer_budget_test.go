package transport

import (
	"testing"

	"github.com/copycat-replication/copycat/internal/budget"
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
