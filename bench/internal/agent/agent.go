package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/measure"
	"github.com/copycat-replication/copycat/bench/internal/remote"
	"github.com/copycat-replication/copycat/internal/vfs"
)

// leastFree is above CopyCat's disk reserve, below which a node would stall instead of failing.
const leastFree = 256 << 20

// nodeDir is relative to the working directory, because a system may refuse some characters in the path of that.
const nodeDir = "node"

// maxOrders is how many orders may wait. A harness has only a few pending.
const maxOrders = 64

var (
	errInputEnded = errors.New("the harness has closed the connection")
	errAbandoned  = errors.New("the harness has fallen silent")
	errDiskFull   = errors.New("the disk is full")
)

// Main serves the standard input and output, and returns the exit code. The program must be in the working directory.
func Main() int {
	// Without a handler, a write to a lost connection would end this process before its node.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
	defer stop()
	program, err := os.Executable()
	if err == nil {
		err = serve(ctx, program, filepath.Dir(program), os.Stdin, os.Stdout)
	}
	if !errors.Is(err, errInputEnded) {
		_, _ = fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

type agent struct {
	program, dir string
	messages     chan Message
	working      sync.WaitGroup // the heartbeat, and the node's output

	responder *responder    // nil unless the ports are open for probes
	node      *remote.Child // the last one that was started
}

// serve returns why it has ended, once its node has exited. The goroutines that use in and out end with those.
func serve(ctx context.Context, program, dir string, in io.Reader, out io.Writer) error {
	a := &agent{program: program, dir: dir, messages: make(chan Message)}
	if err := a.checkDisk(); err != nil {
		return err
	}
	ctx, end := context.WithCancelCause(ctx)
	defer a.working.Wait()
	defer a.release()
	defer end(nil)
	orders := make(chan Order, maxOrders)
	go func() { end(readOrders(ctx, in, orders, func() { end(errAbandoned) })) }()
	go func() { end(a.write(ctx, out)) }()
	a.working.Go(func() { end(a.beat(ctx)) })
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case o := <-orders:
			a.obey(ctx, &o)
		}
	}
}

// readOrders calls abandoned when none has come for too long.
func readOrders(ctx context.Context, in io.Reader, orders chan<- Order, abandoned func()) error {
	watchdog := time.AfterFunc(Patience, abandoned)
	defer watchdog.Stop()
	for lines := json.NewDecoder(in); ; {
		var o Order
		if err := lines.Decode(&o); errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return errInputEnded
		} else if err != nil {
			return fmt.Errorf("read an order: %w", err)
		}
		if watchdog.Reset(Patience); o.Do == DoBeat {
			continue
		}
		select {
		case orders <- o:
		case <-ctx.Done():
			return nil
		}
	}
}

// write is the only one to block on a connection that has fallen silent.
func (a *agent) write(ctx context.Context, out io.Writer) error {
	for lines := json.NewEncoder(out); ; {
		select {
		case <-ctx.Done():
			return nil
		case m := <-a.messages:
			if err := lines.Encode(&m); err != nil {
				return err
			}
		}
	}
}

func (a *agent) send(ctx context.Context, m Message, err error) {
	if err != nil {
		m.Error = err.Error()
	}
	select {
	case a.messages <- m:
	case <-ctx.Done():
	}
}

func (a *agent) beat(ctx context.Context) error {
	for {
		a.send(ctx, Message{Kind: Beat}, nil)
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(Heartbeat):
		}
		if err := a.checkDisk(); err != nil {
			return err
		}
	}
}

func (a *agent) checkDisk() error {
	// Not every file system can tell.
	if free, err := (vfs.OS{}).Free(a.dir); err == nil && free < leastFree {
		return fmt.Errorf("%w: %d MiB are free in %s, and the nodes need %d MiB beside their files", errDiskFull, free>>20, filepath.Dir(a.dir), leastFree>>20)
	}
	return nil
}

// obey ignores errors of the node's input and of signals: they say that it has exited, which the harness is told.
func (a *agent) obey(ctx context.Context, o *Order) {
	m := Message{Kind: Reply}
	var err error
	switch o.Do {
	case DoInput:
		_, _ = a.node.In.Write(o.Data)
		return
	case DoClose:
		_ = a.node.In.Close()
		return
	case DoKill:
		_ = a.node.Kill()
		return
	case DoListen:
		m.Facts, err = a.listen(o.Self)
	case DoPing:
		m.RoundTrips, err = pingAll(ctx, o.Peers)
	case DoStream:
		m.Rate, err = stream(ctx, o.Peers[0], o.RoundTrip)
	case DoRelease:
		a.release()
	case DoStart:
		m.Dir, err = nodeDir, a.start(ctx, o.Flags)
	case DoWipe:
		err = os.RemoveAll(nodeDir)
	default:
		err = fmt.Errorf("order %q is not known", o.Do)
	}
	a.send(ctx, m, err)
}

func (a *agent) listen(self Peer) (_ *Facts, err error) {
	if a.responder, err = respond(self); err != nil {
		return nil, err
	}
	facts := &Facts{Bind: a.responder.bind, Ports: a.responder.ports, TCP: make(map[string]string)}
	for _, name := range TCPSettings {
		if value, err := os.ReadFile("/proc/sys/" + strings.ReplaceAll(name, ".", "/")); err == nil {
			facts.TCP[name] = strings.Join(strings.Fields(string(value)), " ")
		}
	}
	facts.Machine, err = measure.ReadMachine(a.dir)
	return facts, err
}

func (a *agent) release() {
	if a.responder != nil {
		a.responder.close()
		a.responder = nil
	}
}

// start starts a node, which is killed when the context ends.
func (a *agent) start(ctx context.Context, flags []string) error {
	node, err := remote.StartChild(ctx, append([]string{a.program}, flags...), nodeDir, os.Stderr, (*exec.Cmd).Start)
	if err != nil {
		return err
	}
	a.node = node
	a.working.Go(func() {
		for {
			data := make([]byte, 32<<10)
			n, err := node.Out.Read(data)
			if err != nil {
				a.send(ctx, Message{Kind: Exited}, node.Wait())
				return
			}
			a.send(ctx, Message{Kind: Output, Data: data[:n]}, nil)
		}
	})
	return nil
}
