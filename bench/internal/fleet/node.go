package fleet

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/rpc"
	"net/rpc/jsonrpc"
	"os"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/bench/internal/measure"
	"github.com/copycat-replication/copycat/bench/internal/remote"
	"github.com/copycat-replication/copycat/structures/kv"
)

// loopback is the address behind every node's name, and the one that the shared certificate names.
const loopback = "127.0.0.1"

// Node is the RPC service of one node's process.
type Node struct {
	ctx context.Context
	cc  copycat.CopyCat

	sockets, dials, sent atomic.Int64
}

// Place says how a node is configured.
type Place struct {
	Dir, Name, DataCenter string
	Pod                   bool
	Peers                 []string
	Credentials           *remote.Credentials
}

// Joined is the answer to Join.
type Joined struct {
	Address string
	Took    time.Duration
}

// Reading is a node's counters at one moment.
type Reading struct {
	Sockets, Dials, Sent int64
	Usage                measure.Usage
}

// pipes joins the two directions of a connection to another process.
type pipes struct {
	io.Reader
	io.WriteCloser
}

// serve runs a node until its input ends.
func serve(ctx context.Context) error {
	n, server := &Node{ctx: ctx}, rpc.NewServer()
	if err := server.Register(n); err != nil {
		return err
	}
	server.ServeCodec(jsonrpc.NewServerCodec(pipes{os.Stdin, os.Stdout}))
	if n.cc != nil {
		n.cc.Shutdown()
	}
	return nil
}

// Join starts the node. A pod also opens the map and reads from it.
func (n *Node) Join(p Place, joined *Joined) error {
	socket, err := net.Listen("tcp", net.JoinHostPort(loopback, "0"))
	if err != nil {
		return err
	}
	cfg := copycat.DefaultConfig()
	if cfg.TLS, err = p.Credentials.TLS(); err != nil {
		return err
	}
	cfg.TLS.ServerName, cfg.ClusterKey = loopback, p.Credentials.ClusterKey
	cfg.CopyCatDataDir, cfg.Hostname, cfg.DataCenter, cfg.NonVoting = p.Dir, p.Name, p.DataCenter, p.Pod
	cfg.Profile, cfg.PeersToContact, cfg.Listener, cfg.Dial = copycat.WAN, p.Peers, countingListener{socket, n}, n.dial
	cfg.Bootstrap = len(p.Peers) == 0
	cfg.Logger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError}))
	began := time.Now()
	if n.cc, err = copycat.NewCopyCatContext(n.ctx, cfg); err != nil {
		return err
	}
	if p.Pod {
		m, err := kv.Open[string](n.ctx, n.cc, "settings")
		if err != nil {
			return err
		}
		if _, err := m.View(n.ctx); err != nil {
			return err
		}
	}
	*joined = Joined{fmt.Sprint(p.Name, ":", socket.Addr().(*net.TCPAddr).Port), time.Since(began)}
	return nil
}

// AwaitHealth is WaitHealthy.
func (n *Node) AwaitHealth(struct{}, *struct{}) error { return n.cc.WaitHealthy(n.ctx) }

// Read returns the node's counters.
func (n *Node) Read(_ struct{}, r *Reading) error {
	*r = Reading{Sockets: n.sockets.Load(), Dials: n.dials.Load(), Sent: n.sent.Load(), Usage: measure.Read()}
	return nil
}

// Leave returns how long the node took to leave its cluster.
func (n *Node) Leave(_ struct{}, took *time.Duration) error {
	began := time.Now()
	err := n.cc.Leave(n.ctx)
	*took = time.Since(began)
	return err
}

// dial takes the place of a name server.
func (n *Node) dial(ctx context.Context, network, address string) (net.Conn, error) {
	_, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	n.dials.Add(1)
	return n.count(new(net.Dialer).DialContext(ctx, network, net.JoinHostPort(loopback, port)))
}

func (n *Node) count(c net.Conn, err error) (net.Conn, error) {
	if err != nil {
		return nil, err
	}
	n.sockets.Add(1)
	return &countingConn{Conn: c, node: n}, nil
}

type countingListener struct {
	net.Listener
	node *Node
}

func (l countingListener) Accept() (net.Conn, error) { return l.node.count(l.Listener.Accept()) }

type countingConn struct {
	net.Conn
	node   *Node
	closed atomic.Bool
}

func (c *countingConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.node.sent.Add(int64(n))
	return n, err
}

func (c *countingConn) Close() error {
	if !c.closed.Swap(true) {
		c.node.sockets.Add(-1)
	}
	return c.Conn.Close()
}
