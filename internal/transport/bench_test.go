package transport

import (
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
)

// BenchmarkMessages sends messages of one size over TCP loopback from as many
// goroutines as there are processors, and waits until all have arrived.
// Compare it with the table of measured transports: 200 B, 4 KiB, 64 KiB.
func BenchmarkMessages(b *testing.B) {
	for _, secured := range []bool{false, true} {
		for _, size := range []int{200, 4 << 10, 64 << 10} {
			name := fmt.Sprintf("tcp/%d", size)
			if secured {
				name = fmt.Sprintf("tls/%d", size)
			}
			b.Run(name, func(b *testing.B) { benchmarkMessages(b, size, secured) })
		}
	}
}

func benchmarkMessages(b *testing.B, size int, secured bool) {
	// The senders stay at most about 8 MiB ahead of the receiver: a credit is
	// a run of messages, and comes back when that many have arrived.
	run := int64(max(1, min(64, 256<<10/size)))
	credits := make(chan struct{}, max(4, 8<<20/(run*int64(size))))
	for range cap(credits) {
		credits <- struct{}{}
	}
	c := tcpCluster(b)
	var received int64
	done := make(chan struct{})
	target := int64(b.N)
	h := newRecorder()
	h.onBatch = func(_ id.Node, batch []Message) {
		before := received / run
		received += int64(len(batch))
		for ; before < received/run; before++ {
			credits <- struct{}{}
		}
		if received == target {
			close(done)
		}
	}
	ca, cb := c.config(1, newRecorder()), c.config(2, h)
	if secured {
		ca.TLS = testTLS(b)
		cb.TLS = ca.TLS
	}
	a := c.start(ca)
	c.start(cb)
	payload := make([]byte, size)
	var left atomic.Int64
	left.Store(target)
	b.SetBytes(int64(size))
	b.ReportAllocs()
	b.ResetTimer()
	for range runtime.GOMAXPROCS(0) {
		go func() {
			for {
				until := left.Add(-run)
				if until <= -run {
					return
				}
				<-credits
				for range min(run, run+until) {
					if err := a.Send(nodeID(2), Message{Group: groupID(1), From: 1, To: 2, Payload: payload}); err != nil {
						b.Error(err)
					}
				}
			}
		}()
	}
	<-done
	b.StopTimer()
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds()/1000, "kmsg/s")
}

// BenchmarkUrgentBesideBulk measures how long an urgent message takes while
// ordinary ones fill the queue to the same node: the median and the 99th
// percentile of one way, in microseconds.
func BenchmarkUrgentBesideBulk(b *testing.B) {
	c := tcpCluster(b)
	arrived := make(chan time.Duration, 1)
	start := time.Now()
	h := newRecorder()
	h.onBatch = func(_ id.Node, batch []Message) {
		for _, m := range batch {
			if m.Urgent {
				arrived <- time.Since(start) - time.Duration(binary.LittleEndian.Uint64(m.Payload))
			}
		}
	}
	cfg := c.config(1, newRecorder())
	cfg.QueueBytes, cfg.MaxFrame = 16<<20, 4<<20
	a := c.start(cfg)
	c.start(c.config(2, h))
	stop, flooded := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(flooded)
		payload := make([]byte, 64<<10)
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			default:
			}
			err := a.Send(nodeID(2), Message{Group: groupID(byte(i)), From: 1, To: 2, Payload: payload})
			if errors.Is(err, ErrQueueFull) {
				time.Sleep(time.Millisecond)
			}
		}
	}()
	var took []time.Duration
	for b.Loop() {
		payload := binary.LittleEndian.AppendUint64(nil, uint64(time.Since(start)))
		if err := a.Send(nodeID(2), Message{Group: groupID(1), From: 1, To: 2, Payload: payload, Urgent: true}); err != nil {
			b.Fatal(err)
		}
		took = append(took, <-arrived)
		time.Sleep(200 * time.Microsecond)
	}
	close(stop)
	<-flooded
	slices.Sort(took)
	b.ReportMetric(float64(took[len(took)/2].Microseconds()), "p50-µs")
	b.ReportMetric(float64(took[len(took)*99/100].Microseconds()), "p99-µs")
}

// BenchmarkSendToNobody sends to a node that is down: thousands of groups do, many
// times a second.
func BenchmarkSendToNobody(b *testing.B) {
	c := tcpCluster(b)
	h := newRecorder()
	cfg := c.config(1, h)
	cfg.BackoffMin, cfg.BackoffMax = time.Hour, time.Hour
	a := c.start(cfg)
	c.locate(nodeID(2), "127.0.0.1:1")
	m := Message{Group: groupID(1), Urgent: true}
	if err := a.Send(nodeID(2), m); err != nil {
		b.Fatal(err)
	}
	<-h.events
	b.ReportAllocs()
	for b.Loop() {
		if a.Queue(nodeID(2), m) == nil {
			b.Fatal("sent")
		}
	}
}
