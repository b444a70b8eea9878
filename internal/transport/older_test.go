package transport

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/copycat-replication/copycat/id"
)

// recordOf returns a record as a release with that minor version writes it.
func recordOf(minor byte, kind recordKind, body []byte) []byte {
	b := appendRecord(nil, kind, body)
	b = b[:len(b)-crc32.Size]
	b[5] = minor
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

func TestOlderDialerIsRefused(t *testing.T) {
	t.Parallel()
	h := hello{cluster: clusterID(1), from: nodeID(2), target: nodeID(1), incarnation: 1, purpose: purposeCalls}
	for minor, isRefused := range map[byte]bool{1: true, 4: true, 5: false, versionMinor: false} {
		synctest.Test(t, func(t *testing.T) {
			c, events := memCluster(t, newMemNetwork()), newRecorder()
			var log bytes.Buffer
			cfg := c.config(1, events)
			cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
			a := c.start(cfg)
			conn := rawDial(t, a, c.network(nodeID(2)))
			if _, err := conn.Write(recordOf(minor, recordHello, h.append(nil))); err != nil {
				t.Fatal(err)
			}
			if !isRefused {
				if r, err := readRecord(conn); err != nil || r.kind != recordWelcome {
					t.Errorf("version 1.%d gets a record of kind %d: %v", minor, r.kind, err)
				}
				return
			}
			if answer, err := io.ReadAll(conn); string(answer) != "CPYC\x02\x00" {
				t.Errorf("version 1.%d gets the answer %q: %v", minor, answer, err)
			}
			if closeTransport(t, a); !strings.Contains(log.String(), OlderVersionRemedy) || len(events.events) > 0 {
				t.Errorf("version 1.%d causes %d events, and the log %q", minor, len(events.events), &log)
			}
		})
	}
}

func TestOlderListenerIsRefused(t *testing.T) {
	t.Parallel()
	w := welcome{cluster: clusterID(1), node: nodeID(2), incarnation: 1}
	notReady := refusal{code: refusalCode(ErrNotReady), node: nodeID(2)}
	for name, test := range map[string]struct {
		key, answer []byte
	}{
		"a welcome":   {nil, recordOf(4, recordWelcome, w.append(nil))},
		"a refusal":   {nil, recordOf(4, recordRefuse, notReady.append(nil))},
		"a challenge": {[]byte("0123456789abcdef"), recordOf(4, recordChallenge, make([]byte, nonceSize))},
	} {
		me := identity{cluster: clusterID(1), node: nodeID(1), key: test.key}
		listener := &script{Reader: bytes.NewReader(test.answer)}
		_, err := me.dialHandshake(listener, nodeID(2), purposeCalls, 0)
		if !errors.Is(err, ErrOlderVersion) || !IsRejection(err) || !strings.Contains(err.Error(), OlderVersionRemedy) {
			t.Errorf("%s: %v", name, err)
		}
		if sent := bytes.Count(listener.said.Bytes(), []byte(recordMagic)); sent != 1 {
			t.Errorf("%s: the dialer has sent %d records, want only its hello", name, sent)
		}
	}
}

// A listener of release 0.13 refuses the key's TLS, and would accept a handshake in clear text.
func TestNoDialFallsBackToClearTextForAnOlderListener(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, a, relay := keyedPair(t, 3)
		address := standIn(t, c, func(raw net.Conn) {
			if _, refused := refuseTLS(raw, 4); !refused {
				t.Error("a connection begins in clear text")
			}
		})
		p, err := a.locate(nodeID(2))
		if err != nil {
			t.Fatal(err)
		}
		expectRefusal := func(way string, err error) {
			if !errors.Is(err, ErrOlderVersion) || !strings.Contains(err.Error(), OlderVersionRemedy) {
				t.Errorf("%s: %v", way, err)
			}
		}
		dial := func(via id.Node) error {
			_, err := a.connectVia(t.Context(), p, via, purposeFetch)
			return err
		}
		expectRefusal("directly", dial(direct))
		expectRefusal("through a relay", dial(relay.cfg.Node))
		p.detour.Store(&endpoint{address, address})
		expectRefusal("by a detour", dial(direct))
		expectRefusal("in a greeting", a.Greet(t.Context(), nodeID(2), address, func(ctx context.Context) (net.Conn, error) {
			return a.cfg.Network.Dial(ctx, address)
		}))
	})
}
