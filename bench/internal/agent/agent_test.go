//go:build system

package agent

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestAgentOutlivesTheHarnessBriefly: it ends although its output blocks, as on a connection that has fallen silent.
func TestAgentOutlivesTheHarnessBriefly(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		in, orders := io.Pipe()
		unread, out := io.Pipe()
		defer func() { _, _ = in.Close(), unread.Close() }()
		const beats = 100
		go func() {
			for range beats {
				time.Sleep(Heartbeat)
				_ = json.NewEncoder(orders).Encode(Order{Do: DoBeat})
			}
		}()
		began := time.Now()
		err := serve(t.Context(), "", dir, in, out)
		if took := time.Since(began); !errors.Is(err, errAbandoned) || took != beats*Heartbeat+Patience {
			t.Errorf("ended after %v with %v", took, err)
		}
	})
}

func TestProbes(t *testing.T) {
	t.Parallel()
	peer := Peer{Name: "tokyo-1", Address: netip.MustParseAddr("127.0.0.1"), Token: "secret"}
	r, err := respond(peer)
	if err != nil {
		t.Fatal(err)
	}
	defer r.close()
	peer.Ports = r.ports
	if trips, err := pingAll(t.Context(), []Peer{peer}); err != nil || trips[0] <= 0 {
		t.Errorf("round trips %v, %v", trips, err)
	}
	if second, err := respond(peer); err == nil {
		second.close()
		t.Error("fixed ports were opened twice")
	}
	peer.Token = "others"
	want := fmt.Sprintf("cannot reach tokyo-1 at 127.0.0.1, TCP port %d: another program", peer.Ports.Main)
	if _, err := pingAll(t.Context(), []Peer{peer}); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("a host with another token passes as the right one: %v", err)
	}
}
