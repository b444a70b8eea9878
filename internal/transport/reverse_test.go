package transport

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
)

// behindRouter is the voting node 1, and the nodes 2 and 3, which only dial out and have connected to it. All have a
// key and certificates.
type behindRouter struct {
	*mesh
	cluster  *cluster
	secured  *tls.Config
	received chan string // on control connections
}

func withRouter(t *testing.T, test func(*behindRouter)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := &mesh{t, newMemNetwork(), make(map[byte]*Transport), make(map[byte]*recorder)}
		r := &behindRouter{m, memCluster(t, m.mem), testTLS(t), make(chan string, 1024)}
		r.cluster.key = bytes.Repeat([]byte{7}, 16)
		r.cluster.host = func(id.Node) string { return "127.0.0.1" } // the name in the certificate
		voter := r.config(1)
		voter.Network = m.mem.Host("127.0.0.1")
		m.nodes[1] = r.cluster.start(voter)
		for n := byte(2); n <= 3; n++ {
			m.mem.SetLatency("127.0.0.1", hostOf(nodeID(n)), 25*time.Millisecond)
			m.nodes[n] = r.dialOut(r.config(n))
		}
		time.Sleep(time.Second)
		test(r)
	})
}

func (r *behindRouter) config(n byte) Config {
	r.handlers[n] = newRecorder()
	cfg := r.cluster.config(n, r.handlers[n])
	cfg.TLS, cfg.Relays = r.secured, func(id.Node) []id.Node { return nil }
	cfg.ServeControl = func(k *Control) {
		for b, err := k.Receive(); err == nil; b, err = k.Receive() {
			r.received <- string(b)
		}
	}
	cfg.Gateways = func(to id.Node) []id.Node {
		if votes := n == 1 || n == 4; votes || to == nodeID(1) || to == nodeID(4) {
			return nil
		}
		return []id.Node{nodeID(1)}
	}
	return cfg
}

func (r *behindRouter) dialOut(cfg Config) *Transport {
	cfg.NoListener = true
	r.cluster.locate(cfg.Node, "")
	tr, err := New(cfg)
	if err != nil {
		r.Fatal(err)
	}
	r.Cleanup(func() { closeTransport(r.T, tr) })
	tr.KeepControl([]id.Node{nodeID(1)})
	return tr
}

func (r *behindRouter) callBetween(from, to byte) error {
	ctx, cancel := context.WithTimeout(r.Context(), 2*time.Second)
	defer cancel()
	_, err := r.nodes[from].Call(ctx, nodeID(to), 1, nil)
	return err
}

func (r *behindRouter) control(n byte) *Control { return r.nodes[1].findPeer(nodeID(n)).control.Load() }

func TestNodeThatDialsOutIsReachedForEveryPurpose(t *testing.T) {
	withRouter(t, func(r *behindRouter) {
		if _, listeners := r.mem.Open(); listeners != 1 {
			r.Errorf("%d nodes listen", listeners)
		}
		for _, from := range []byte{1, 3} {
			large := bytes.Repeat([]byte{from}, 100_000)
			stream, err := r.nodes[from].Fetch(r.Context(), nodeID(2), large)
			if err = errors.Join(err, r.callBetween(from, 2), r.nodes[from].Send(nodeID(2), Message{Group: groupID(1), Payload: large})); err != nil {
				r.Fatalf("from node %d: %v", from, err)
			}
			got, err := io.ReadAll(stream)
			if err = errors.Join(err, stream.Close()); err != nil || !bytes.Equal(got, large) {
				r.Errorf("node %d has fetched %d bytes: %v", from, len(got), err)
			}
			if m := await(r, r.handlers[2].messages, "a message"); !bytes.Equal(m.Payload, large) {
				r.Errorf("a message of %d bytes has arrived", len(m.Payload))
			}
			if relayed := r.nodes[from].Relayed(); len(relayed) > 0 {
				r.Errorf("a gateway counts as a detour: %v", relayed)
			}
		}
		r.control(2).Send([]byte("news"))
		if got := await(r, r.received, "a control message"); got != "news" {
			r.Errorf("got %q", got)
		}
	})
}

func TestTicketWorksOnceForOneNode(t *testing.T) {
	withRouter(t, func(r *behindRouter) {
		issued := ticket{1}
		answer, err := r.nodes[1].findPeer(nodeID(2)).issue(issued)
		if err != nil {
			r.Fatal(err)
		}
		isAccepted := func(from byte, returned ticket) bool {
			tr := r.nodes[from]
			c, err := tr.connect(r.Context(), tr.findPeer(nodeID(1)), purposeReverse)
			if err != nil {
				r.Fatal(err)
			}
			defer tr.release(c.raw)
			if err := c.write(appendFrame(nil, frameTicket, returned[:]), time.Second); err != nil {
				r.Fatal(err)
			}
			c.readTimeout = time.Second
			_, err = c.next()
			return errors.Is(err, ErrStalled) // the connection stays open
		}
		if isAccepted(3, issued) || isAccepted(2, ticket{2}) || len(answer) > 0 {
			r.Error("another node's ticket, or an unknown one, is accepted")
		}
		if !isAccepted(2, issued) || len(answer) != 1 {
			r.Error("the ticket is refused")
		}
		if isAccepted(2, issued) {
			r.Error("the ticket is accepted twice")
		}
	})
}

func TestTicketsAreBoundedAndOpenNoOperatorConnection(t *testing.T) {
	withRouter(t, func(r *behindRouter) {
		p := r.nodes[1].findPeer(nodeID(2))
		for i := range maxTickets + 1 {
			if _, err := p.issue(ticket{byte(i)}); errors.Is(err, ErrBusy) != (i == maxTickets) {
				r.Fatalf("ticket %d: %v", i, err)
			}
		}
		for _, use := range []purpose{purposeOperator, purposeControl, purposeReverse, purposeSecuredCalls} {
			if err := (&Control{peer: r.nodes[2].findPeer(nodeID(1))}).onTicket(append(make([]byte, len(ticket{})), byte(use))); !errors.Is(err, ErrMalformed) {
				r.Errorf("a ticket for %s: %v", use, err)
			}
		}
	})
}

func TestFailedReverseDialIsReportedAtOnce(t *testing.T) {
	withRouter(t, func(r *behindRouter) {
		r.cluster.locate(nodeID(1), "127.0.0.1:1")
		if err := r.callBetween(1, 2); !errors.Is(err, errDialFailed) {
			r.Errorf("got %v", err)
		}
	})
}

func TestAddressOfAControlConnectionMayBeginManyHandshakes(t *testing.T) {
	withRouter(t, func(r *behindRouter) {
		for host, want := range map[string]int{"host2": maxHandshakesOfHost + 10, "elsewhere": maxHandshakesOfHost} {
			for range maxHandshakesOfHost + 10 {
				if _, err := r.mem.Host(host).Dial(r.Context(), r.nodes[1].Addr().String()); err != nil {
					r.Fatal(err)
				}
				synctest.Wait()
			}
			r.nodes[1].mu.Lock()
			if got := r.nodes[1].halfOpen.count[host]; got != want {
				r.Errorf("%s has %d unfinished handshakes, want %d", host, got, want)
			}
			r.nodes[1].mu.Unlock()
		}
	})
}

func TestLostControlConnectionIsReplacedWithAllOthers(t *testing.T) {
	withRouter(t, func(r *behindRouter) {
		r.talk(3 * time.Second)
		r.mem.Stall()
		if pause := r.talk(10 * time.Second); pause > 2500*time.Millisecond {
			r.Errorf("messages paused for %v", pause)
		}
	})
}

func TestLossOfOneControlConnectionHasTheOthersChecked(t *testing.T) {
	withRouter(t, func(r *behindRouter) {
		cfg := r.config(4)
		cfg.Network = r.mem.Host("127.0.0.1")
		second := r.cluster.start(cfg)
		r.nodes[2].KeepControl([]id.Node{nodeID(1), nodeID(4)})
		time.Sleep(300 * time.Millisecond) // the next routine ping is over two seconds away
		before := second.findPeer(nodeID(2)).control.Load()
		r.mem.Stall()
		r.nodes[2].findPeer(nodeID(1)).closeLinks(func(*conn) bool { return true })
		time.Sleep(time.Second)
		if now := second.findPeer(nodeID(2)).control.Load(); before == nil || now == nil || now == before {
			r.Error("the other control connection is not replaced")
		}
	})
}

func TestOutageThatEndsSoonKeepsTheControlConnection(t *testing.T) {
	withRouter(t, func(r *behindRouter) {
		before := r.control(2)
		r.talk(3 * time.Second)
		r.mem.AddLatency("127.0.0.1", "host2", 600*time.Millisecond) // as under an overload, a handshake is later than a ping
		r.talk(15 * time.Second)
		if r.control(2) != before {
			r.Error("a slow control connection was replaced")
		}
	})
}

func TestIdleConnectionsBehindARouterArePinged(t *testing.T) {
	withRouter(t, func(r *behindRouter) {
		r.talk(time.Second)
		if err := errors.Join(r.callBetween(1, 2), r.callBetween(2, 1), r.callBetween(3, 2)); err != nil {
			r.Fatal(err)
		}
		time.Sleep(40 * time.Second)
		for from, to := range map[byte]byte{1: 2, 2: 1, 3: 2} {
			p := r.nodes[from].findPeer(nodeID(to))
			p.mu.Lock()
			for l := range p.links {
				if l.c.inbound == 0 && !l.c.live.heardSince(time.Now().Add(-11*time.Second)) {
					r.Errorf("the connection for %s from node %d is silent", l.c.remote.purpose, from)
				}
			}
			p.mu.Unlock()
		}
	})
}

func TestCopyOfANodeThatDialsOutIsRefusedWhileTheOriginalAnswers(t *testing.T) {
	withRouter(t, func(r *behindRouter) {
		cfg := r.config(2)
		cfg.Incarnation, cfg.Network, cfg.random = 2, r.mem.Host("elsewhere"), randomness(9)
		second := r.dialOut(cfg)
		if err := second.Introduce(r.Context(), nodeID(1)); !errors.Is(err, ErrDuplicateNode) {
			r.Errorf("beside the original: %v", err)
		}
		r.mem.SetPower("host2", false)
		time.Sleep(6 * time.Second)
		if k := r.control(2); k == nil || k.conn.remote.incarnation != 2 {
			r.Error("a restart is not admitted before the old control connection has timed out")
		}
	})
}

func TestRehearsalReachesANodeThatDialsOut(t *testing.T) {
	withRouter(t, func(r *behindRouter) {
		if err := r.nodes[1].Rehearse(r.Context(), nodeID(2), nil); err != nil {
			r.Errorf("with the key in use: %v", err)
		}
		if err := r.nodes[1].Rehearse(r.Context(), nodeID(2), bytes.Repeat([]byte{8}, 16)); !errors.Is(err, ErrBadKey) {
			r.Errorf("with a key that the node lacks: %v", err)
		}
	})
}

func TestCertificateWithoutANameMustChainToTheRoots(t *testing.T) {
	t.Parallel()
	ours, theirs := testTLS(t), testTLS(t)
	verify := func(presented *tls.Config) error {
		leaf, err := x509.ParseCertificate(presented.Certificates[0].Certificate[0])
		if err != nil {
			t.Fatal(err)
		}
		return clientTLS(ours, "").VerifyConnection(tls.ConnectionState{PeerCertificates: []*x509.Certificate{leaf}})
	}
	if err := verify(ours); err != nil {
		t.Errorf("a certificate of the cluster: %v", err)
	}
	if verify(theirs) == nil {
		t.Error("a certificate of another authority is accepted")
	}
	revoked := errors.New("revoked")
	ours.VerifyPeerCertificate = func(_ [][]byte, chains [][]*x509.Certificate) error {
		if len(chains) == 0 {
			return nil
		}
		return revoked
	}
	if err := verify(ours); !errors.Is(err, revoked) {
		t.Errorf("the program's check does not get the verified chain: %v", err)
	}
}
