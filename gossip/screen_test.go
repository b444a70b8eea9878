package gossip

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"testing"
	"time"
)

var labelHeader = append([]byte{labelType, byte(len(label))}, label...)

func keyed(n int, peers ...string) Config {
	c := testConfig(n, peers...)
	c.Key = []byte("0123456789abcdef")
	return c
}

// exchange sends a stream, piece by piece, and returns what comes back until the node closes it.
func exchange(t *testing.T, g *Gossip, pieces ...[]byte) []byte {
	t.Helper()
	conn, err := net.Dial("tcp", addressOf(g))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	if err := conn.SetDeadline(time.Now().Add(patience)); err != nil {
		t.Fatal(err)
	}
	for _, p := range pieces {
		_, _ = conn.Write(p) // it may have been closed
	}
	answer, err := io.ReadAll(conn)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatal(err)
	}
	return answer
}

// A stranger gets an encrypted error for the asking. With its version changed to 0, which is not
// authenticated, memberlist takes its last byte for a length of padding, and ended the process.
func TestEncryptionVersionIsChanged(t *testing.T) {
	t.Parallel()
	g := start(t, keyed(0))
	g.Found(testCluster(1))
	sealed := exchange(t, g, labelHeader, []byte{0})
	if len(sealed) < 6 || sealed[5] != 1 {
		t.Fatalf("answer %v", sealed)
	}
	sealed[5] = 0
	whole := slices.Concat(labelHeader, sealed)
	exchange(t, g, whole)
	exchange(t, g, slices.Collect(slices.Chunk(whole, 1))...)

	// The same as the answer of somebody whom a node takes for a peer.
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	join(t, start(t, keyed(1, addressOf(g))))
	asker := start(t, keyed(2))
	asked := make(chan error)
	go func() { _, err := asker.list.Load().Join([]string{l.Addr().String()}); asked <- err }()
	conn, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	if _, err := conn.Write(sealed); err != nil {
		t.Fatal(err)
	}
	if err := <-asked; err == nil {
		t.Error("the answer was taken")
	}
}

// The same with a packet, which a stranger has overheard.
func TestEncryptionVersionOfAPacket(t *testing.T) {
	t.Parallel()
	g := start(t, keyed(0))
	g.Found(testCluster(1))
	ear, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = ear.Close() }()
	to := *g.list.Load().LocalNode()
	to.Port = uint16(ear.LocalAddr().(*net.UDPAddr).Port)
	if err := g.list.Load().SendBestEffort(&to, bytes.Repeat([]byte{0xff}, 32)); err != nil {
		t.Fatal(err)
	}
	packet := make([]byte, maxPacket)
	n, from, err := ear.ReadFromUDP(packet)
	if err != nil {
		t.Fatal(err)
	}
	version := packet[len(labelHeader)]
	for deadline := time.Now().Add(patience); g.Stats().Malformed == 0; time.Sleep(5 * time.Millisecond) { // until the sound one behind it is heard
		for _, v := range []byte{0, version} {
			packet[len(labelHeader)] = v
			if _, err := ear.WriteToUDP(packet[:n], from); err != nil || time.Now().After(deadline) {
				t.Fatalf("not heard: %v", err)
			}
		}
	}
}

// memberlist would wait for 20 MiB of a stranger's, and keep them until it can look at them.
func TestLongStreamIsRefused(t *testing.T) {
	t.Parallel()
	g := start(t, keyed(0))
	head := append(binary.BigEndian.AppendUint32([]byte{10}, 20<<20), 1)
	conn, err := net.Dial("tcp", addressOf(g))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	if _, err := conn.Write(slices.Concat(labelHeader, head, make([]byte, 19<<20))); err == nil {
		t.Error("19 MiB were taken")
	}
}
