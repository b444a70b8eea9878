package copycat_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/kv"
)

// Two nodes share their ports with their programs' HTTP servers. A connection begins as a request for /copycat,
// and then switches to CopyCat's protocol, as a WebSocket does.
func ExampleConfig_listener() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	first, address, stopFirst := serveOnOnePort(ctx)
	defer stopFirst()
	second, _, stopSecond := serveOnOnePort(ctx, address)
	defer stopSecond()

	here, err := kv.Open[string](ctx, first, "orders")
	if err != nil {
		log.Panic(err)
	}
	if _, err := here.Put(ctx, "tea", "green"); err != nil {
		log.Panic(err)
	}
	there, err := kv.Open[string](ctx, second, "orders")
	if err != nil {
		log.Panic(err)
	}
	tea, err := there.Get(ctx, "tea")
	if err != nil {
		log.Panic(err)
	}
	fmt.Println(tea.Value)

	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/hello", nil)
	if err != nil {
		log.Panic(err)
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		log.Panic(err)
	}
	fmt.Println(response.Status, response.Body.Close())
	// Output:
	// green
	// 204 No Content <nil>
}

// serveOnOnePort starts an HTTP server and a node on one free port, and returns its address.
func serveOnOnePort(ctx context.Context, peers ...string) (_ copycat.CopyCat, address string, stop func()) {
	socket, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		log.Panic(err)
	}
	dir, err := os.MkdirTemp("", "copycat")
	if err != nil {
		log.Panic(err)
	}
	cfg := copycat.DefaultConfig()
	cfg.Hostname, cfg.CopyCatDataDir, cfg.PeersToContact = "127.0.0.1", dir, peers
	mux := http.NewServeMux()
	mux.HandleFunc("GET /hello", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) })
	server := &http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second}

	upgrades := newUpgradeListener(socket.Addr())
	mux.Handle("GET /copycat", upgrades)
	go func() { _ = server.Serve(socket) }()
	cfg.Listener, cfg.Dial = upgrades, dialUpgrade
	cc, err := copycat.NewCopyCatContext(ctx, cfg)
	if err != nil {
		log.Panic(err)
	}
	return cc, socket.Addr().String(), func() {
		cc.Shutdown()
		_ = server.Close()
		_ = os.RemoveAll(dir)
	}
}

// upgradeListener is an HTTP handler, and a net.Listener for the connections that the handler takes over.
type upgradeListener struct {
	address net.Addr
	conns   chan net.Conn
	closed  chan struct{}
	closing sync.Once
}

func newUpgradeListener(address net.Addr) *upgradeListener {
	return &upgradeListener{address: address, conns: make(chan net.Conn), closed: make(chan struct{})}
}

func (l *upgradeListener) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("Upgrade") != "copycat" {
		http.Error(w, "this path is for CopyCat nodes", http.StatusBadRequest)
		return
	}
	// The dialer waits for the response, so the server has buffered nothing beyond the request.
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	if _, err := io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: copycat\r\n\r\n"); err != nil {
		_ = conn.Close()
		return
	}
	select {
	case l.conns <- conn:
	case <-l.closed:
		_ = conn.Close()
	}
}

func (l *upgradeListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close is called by the node. It leaves the HTTP server running.
func (l *upgradeListener) Close() error {
	l.closing.Do(func() { close(l.closed) })
	return nil
}

// Addr has the port that the node advertises.
func (l *upgradeListener) Addr() net.Addr { return l.address }

// dialUpgrade connects to another node's upgradeListener. It returns the socket itself, which the node can tune.
func dialUpgrade(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	keepOpen := context.AfterFunc(ctx, func() { _ = conn.Close() })
	err = requestUpgrade(conn, address)
	if !keepOpen() {
		return nil, ctx.Err()
	}
	if err != nil {
		_ = conn.Close()
		return nil, err
	}
	return conn, nil
}

func requestUpgrade(conn net.Conn, host string) error {
	if _, err := fmt.Fprintf(conn, "GET /copycat HTTP/1.1\r\nHost: %s\r\nConnection: Upgrade\r\nUpgrade: copycat\r\n\r\n", host); err != nil {
		return err
	}
	// The dialing node speaks first, so the reader buffers nothing beyond the response.
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return err
	}
	if response.StatusCode != http.StatusSwitchingProtocols {
		return fmt.Errorf("%s answers %s", host, response.Status)
	}
	return response.Body.Close()
}
