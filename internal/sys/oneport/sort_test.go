package oneport

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"math/big"
	"net"
	"testing"
)

// sortPipe has client talk to a port, and returns what Sort says and what gossip gets.
func sortPipe(t *testing.T, client func(net.Conn)) (rest, gossip net.Conn, _ error) {
	t.Helper()
	near, far := net.Pipe()
	p := &Port{Single: true}
	l, err := p.Listen("")
	if err != nil {
		t.Fatal(err)
	}
	done, accepted := make(chan struct{}), make(chan net.Conn, 1)
	go func() { defer close(done); client(near) }()
	go func() { c, _ := l.Accept(); accepted <- c }()
	t.Cleanup(func() { _ = far.Close(); <-done })
	rest, err = p.Sort(t.Context(), far)
	if !errors.Is(err, ErrTaken) {
		_ = l.Close()
	}
	return rest, <-accepted, err
}

func wantBytes(t *testing.T, c net.Conn, want string) {
	t.Helper()
	if c == nil {
		t.Fatal("the connection went elsewhere")
	}
	got := make([]byte, len(want))
	if _, err := io.ReadFull(c, got); err != nil || string(got) != want {
		t.Errorf("read %q, %v", got, err)
	}
}

func TestSort(t *testing.T) {
	for text, isGossip := range map[string]bool{"\xf4stream": true, "\xf5packets": true, "CPYC hello": false} {
		rest, gossip, err := sortPipe(t, func(c net.Conn) { _, _ = io.WriteString(c, text) })
		if isGossip {
			rest = gossip
		}
		if wantBytes(t, rest, text); errors.Is(err, ErrTaken) != isGossip {
			t.Errorf("%q: %v", text, err)
		}

		rest, gossip, err = sortPipe(t, func(c net.Conn) {
			if c, err := Route(t.Context(), c, "a.test"); err == nil {
				_, _ = io.WriteString(c, text)
			}
		})
		if isGossip {
			wantBytes(t, gossip, text)
		} else if rest != nil || gossip != nil || !errors.Is(err, ErrUnused) {
			t.Errorf("the transport's bytes inside gossip's TLS were passed on: %v", err)
		}
	}
}

// otherServer returns the configuration of a TLS server that knows nothing of gossip.
func otherServer(t *testing.T) *tls.Config {
	t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		t.Fatal(err)
	}
	return &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private}}, SessionTicketsDisabled: true}
}

func TestSortLeavesOtherTLSUntouched(t *testing.T) {
	rest, _, err := sortPipe(t, func(c net.Conn) {
		_, _ = io.WriteString(tls.Client(c, &tls.Config{ServerName: "a.test", InsecureSkipVerify: true}), "\xf4stream")
	})
	if err != nil {
		t.Fatal(err)
	}
	server := tls.Server(rest, otherServer(t))
	if wantBytes(t, server, "\xf4stream"); server.ConnectionState().ServerName != "a.test" {
		t.Error("the hello was changed")
	}
}

func TestSortHealthCheck(t *testing.T) {
	if _, _, err := sortPipe(t, func(c net.Conn) { _ = c.Close() }); !errors.Is(err, ErrUnused) {
		t.Error(err)
	}
}

func TestRouteRefusesAnotherTLSServer(t *testing.T) {
	config := otherServer(t)
	near, far := net.Pipe()
	done := make(chan error)
	go func() { done <- tls.Server(far, config).Handshake() }()
	if _, err := Route(t.Context(), near, "a.test"); !errors.Is(err, ErrNoGossip) {
		t.Errorf("Route: %v", err)
	}
	<-done
}

func TestRecentKeepsWhatIsUsed(t *testing.T) {
	var r Recent[int, int]
	r.Put(-1, 1)
	for key := range 10 * recentEntries {
		r.Put(key, 0)
		if value, _ := r.Get(-1); value != 1 {
			t.Fatalf("a key in use is lost after %d others", key)
		}
	}
	if size := len(r.young) + len(r.old); size > 2*recentEntries {
		t.Errorf("%d entries", size)
	}
}
