package promotion

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/sys/oneport"
	"github.com/copycat-replication/copycat/internal/sys/pace"
)

// namedNetwork has one name, which takes lookup to resolve.
type namedNetwork struct {
	oneport.Network
	lookup time.Duration
	dial   func(context.Context) error
}

func (n namedNetwork) LookupNetIP(ctx context.Context, _, host string) ([]netip.Addr, error) {
	if host != "node.test" || pace.Sleep(ctx, n.lookup) != nil {
		return nil, &net.DNSError{Name: host}
	}
	return []netip.Addr{netip.MustParseAddr("192.0.2.1")}, nil
}

func (n namedNetwork) Dial(ctx context.Context, _ string) (net.Conn, error) {
	if err := n.dial(ctx); err != nil {
		return nil, err
	}
	c, _ := net.Pipe()
	return c, nil
}

func TestVisit(t *testing.T) {
	t.Parallel()
	hangs := func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
	fails := func(err error) func(context.Context) error { return func(context.Context) error { return err } }
	refusedBy := func(op, address string) func(context.Context) error {
		return fails(&net.OpError{Op: op, Addr: net.TCPAddrFromAddrPort(netip.MustParseAddrPort(address)), Err: syscall.ECONNREFUSED})
	}
	givesUpAfter := func(limit time.Duration) func(context.Context) error {
		return func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, limit)
			defer cancel()
			return hangs(ctx)
		}
	}
	greet := func(ctx context.Context, _ id.Node, _ string, dial func(context.Context) (net.Conn, error)) error {
		if _, err := dial(ctx); err != nil {
			return err
		}
		return hangs(ctx)
	}
	const node = "node.test:7"
	for name, c := range map[string]struct {
		address  string
		lookup   time.Duration
		dial     func(context.Context) error
		programs bool // the dial is the program's
		ended    step
		takes    time.Duration
		timedOut bool
	}{
		"no address":                {address: "", ended: locating},
		"no such host":              {address: "gone.test:7", dial: hangs, ended: locating},
		"the lookup hangs":          {address: node, lookup: time.Hour, dial: hangs, ended: locating, takes: lookupTime},
		"silence":                   {address: node, dial: hangs, ended: dialing, takes: silenceTime, timedOut: true},
		"silence after a slow name": {address: node, lookup: time.Second, dial: hangs, ended: dialing, takes: time.Second + silenceTime, timedOut: true},
		"a refusal":                 {address: node, dial: fails(syscall.ECONNREFUSED), ended: dialing},
		"a silent server":           {address: node, dial: fails(nil), ended: greeting, takes: silenceTime, timedOut: true},
		"a name of an overlay":      {address: "overlay.test:7", programs: true, dial: hangs, ended: proxying, takes: silenceTime, timedOut: true},
		"Dial has a time limit":     {address: node, programs: true, dial: givesUpAfter(3 * time.Second), ended: proxying, takes: silenceTime, timedOut: true},
		"Dial gives up too soon":    {address: node, programs: true, dial: givesUpAfter(time.Second), ended: proxying, takes: time.Second},
		"Dial cannot resolve it":    {address: node, programs: true, dial: fails(&net.DNSError{}), ended: locating},
		"Dial goes directly":        {address: node, programs: true, dial: refusedBy("dial", "192.0.2.1:7"), ended: dialing},
		"a proxy on another host":   {address: node, programs: true, dial: refusedBy("dial", "192.0.2.9:7"), ended: proxying},
		"a proxy on another port":   {address: node, programs: true, dial: refusedBy("dial", "192.0.2.1:1080"), ended: proxying},
		"SOCKS names the target":    {address: node, programs: true, dial: refusedBy("socks connect", "192.0.2.1:7"), ended: proxying},
		"a proxy on a Unix socket":  {address: node, programs: true, dial: fails(&net.OpError{Op: "dial", Addr: &net.UnixAddr{}, Err: syscall.ECONNREFUSED}), ended: proxying},
		"a refusal by anybody":      {address: node, programs: true, dial: fails(syscall.ECONNREFUSED), ended: proxying},
	} {
		synctest.Test(t, func(t *testing.T) {
			base := namedNetwork{lookup: c.lookup, dial: c.dial}
			port := &oneport.Port{Base: base}
			if c.programs {
				port.Dialer = func(ctx context.Context, _, address string) (net.Conn, error) { return base.Dial(ctx, address) }
			}
			began := time.Now()
			got := visitor{port, greet}.visit(t.Context(), id.Node{}, c.address, silenceTime)
			if took := time.Since(began); got.err == nil || got.ended != c.ended || got.timedOut != c.timedOut || took != c.takes {
				t.Errorf("%s: got %+v after %v, want step %d after %v", name, got, took, c.ended, c.takes)
			}
		})
	}
}

func TestVisitTellsASlowServerFromASilentOne(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		dialTakes time.Duration
		answers   bool
		cutShort  bool
	}{
		"silent and near":        {},
		"silent and far":         {dialTakes: silenceTime / 4},
		"a congested link":       {dialTakes: 3 * time.Second, answers: true, cutShort: true},
		"too far for an answer":  {dialTakes: silenceTime / 2, cutShort: true},
		"it has begun to answer": {answers: true, cutShort: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			client, server := net.Pipe()
			port := &oneport.Port{Dialer: func(context.Context, string, string) (net.Conn, error) {
				time.Sleep(c.dialTakes)
				return client, nil
			}}
			greet := func(ctx context.Context, _ id.Node, _ string, dial func(context.Context) (net.Conn, error)) error {
				conn, err := dial(ctx)
				if err == nil && c.answers {
					go func() { _, _ = server.Write([]byte{1}) }() // Read reports a failure
					_, err = conn.Read(make([]byte, 1))
				}
				<-ctx.Done()
				return cmp.Or(err, ctx.Err())
			}
			if got := (visitor{port, greet}).visit(t.Context(), id.Node{}, "node.test:7", silenceTime); !got.timedOut || got.cutShort != c.cutShort {
				t.Errorf("%s: got %+v", name, got)
			}
		})
	}
}
