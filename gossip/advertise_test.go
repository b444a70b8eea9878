package gossip

import (
	"bytes"
	"encoding/binary"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/memberlist"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

// TestChangeOfIdentityAmidSuspicions: memberlist drops an update that the refutation of a suspicion overtakes, and goes on
// with what the node said before. One that has begun or ceased to leave would not be heard.
func TestChangeOfIdentityAmidSuspicions(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	g := socketsLab(t).grow(t, 1)[0]
	conn, err := net.Dial("udp", addressOf(g))
	if err != nil {
		t.Fatal(err)
	}
	var suspecting sync.WaitGroup
	defer suspecting.Wait()
	defer conn.Close()
	suspecting.Go(func() {
		for incarnation := uint32(1 << 16); incarnation < 1<<31; incarnation += 1 << 10 {
			if _, err := conn.Write(suspicion(g.name, incarnation)); err != nil {
				return
			}
		}
	})
	for i := 0; i < 20_000 || g.list.Load().GetHealthScore() == 0; i++ { // which a refutation raises
		g.SetLeaving(i%2 == 0)
		if !bytes.Equal(*g.advertised.Load(), g.says.Load().meta) {
			t.Fatalf("change %d is lost", i)
		}
	}
}

// suspicion is memberlist's message that a node is suspected: its type, and a map in MessagePack.
func suspicion(name string, incarnation uint32) []byte {
	b, _ := memberlist.AddLabelHeaderToPacket([]byte("\x03\x82\xabIncarnation\xce"), label) // which is not too long
	b = binary.BigEndian.AppendUint32(b, incarnation)
	return append(append(b, "\xa4Node"+string([]byte{0xa0 + byte(len(name))})...), name...)
}

// TestNothingArrivesWhileAMemberlistIsMade: see lent.
func TestNothingArrivesWhileAMemberlistIsMade(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		lent := &lent{NodeAwareTransport: (&memberlist.MockNetwork{}).NewTransport("a"), made: make(chan struct{})}
		listens := make(chan struct{}, 2)
		go func() { lent.PacketCh(); listens <- struct{}{} }()
		go func() { lent.StreamCh(); listens <- struct{}{} }()
		if synctest.Wait(); len(listens) > 0 {
			t.Error("it listens already")
		}
		close(lent.made)
		<-listens
		<-listens
	})
}

// TestNoLinesAfterClose: memberlist's timers go on for minutes, when the program may have closed its log.
func TestNoLinesAfterClose(t *testing.T) {
	t.Parallel()
	var out syncBuffer
	c := testConfig(0)
	c.Logger = slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug}))
	g, err := Start(c)
	if err != nil {
		t.Fatal(err)
	}
	if err := g.Close(); err != nil {
		t.Fatal(err)
	}
	g.adapter.stdLogger().Print("[INFO] memberlist: Marking x as failed")
	if strings.Contains(out.String(), "Marking") {
		t.Error(out.String())
	}
}
