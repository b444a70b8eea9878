package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/cmd/copycat/internal/supervisor"
	"github.com/copycat-replication/copycat/internal/control/inquiry"
	"github.com/copycat-replication/copycat/internal/control/mirror"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/node/cluster/names"
	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/lock"
)

// The exit codes of copycat lock are high, to differ from those of most commands.
const exitLocked, exitLost = 124, 125

// restartPoll is the pause between two requests to a node that is starting, or has just restarted.
const restartPoll = 250 * time.Millisecond

type lockRequest struct {
	key, label  string
	ttl, wait   time.Duration // a negative wait has no limit
	commandOnly bool
}

// lockedWork runs under a lock. It must stop when lost ends, and must have stopped when expired does.
type lockedWork func(lost, expired context.Context, token uint64) error

func runLocked(ctx context.Context, t *task) error {
	var r lockRequest
	t.flags.StringVar(&r.key, "key", "", "lock this `key` of a lock set")
	t.flags.StringVar(&r.label, "label", "", "the `text` that copycat holders shows")
	t.flags.DurationVar(&r.ttl, "ttl", structures.DefaultTTL, "the `time` for which the hold outlives this process, 1s to 1m")
	t.flags.DurationVar(&r.wait, "wait", -time.Second, "wait this `time` for the lock; 0 does not wait, and a negative one has no limit")
	t.flags.BoolVar(&r.commandOnly, "command-only", false, "release the lock when the command ends, and leave its descendants running")
	var command []string
	if i := slices.Index(t.args, "--"); i >= 0 {
		t.args, command = t.args[:i], t.args[i+1:]
	}
	operands, err := t.parseFixed("[FLAGS] DIR LOCK -- COMMAND...", "Runs a command while it holds a lock, which it creates if necessary. $COPYCAT_LOCK_TOKEN has the fencing token.\n"+
		"The exit code is the command's, 124 if -wait has passed, or 125 if the hold was lost and the command terminated.", "DIR", "LOCK")
	switch {
	case err != nil:
		return err
	case len(command) == 0:
		return usageError(t.flags, "expected -- COMMAND")
	case t.timeout <= 0:
		return usageError(t.flags, "-timeout must be positive")
	case r.ttl < time.Second || r.ttl > nodestatus.MaxLeaseTTL:
		return usageError(t.flags, "-ttl must be from 1s to 1m")
	case len(r.label) > lock.MaxLabelBytes || len(r.key) > structures.MaxKeyBytes:
		return usageError(t.flags, fmt.Sprintf("-label may have %d bytes, and -key %d", lock.MaxLabelBytes, structures.MaxKeyBytes))
	}
	if _, err := exec.LookPath(command[0]); err != nil {
		return err
	}
	t.structure = names.Parse(operands[0])
	return t.runUnderLock(ctx, r, command)
}

// runUnderLock catches the exit signals from before the wait until after the release. One that comes before
// the command has started ends the wait, and later ones go to the command.
func (t *task) runUnderLock(ctx context.Context, r lockRequest, command []string) error {
	signals := make(chan os.Signal, 4)
	signal.Notify(signals, supervisor.ExitSignals()...)
	defer signal.Stop(signals)
	defer t.closeCopy(ctx)
	waiting, stop := signal.NotifyContext(ctx, supervisor.ExitSignals()...)
	started := false
	err := t.holdLock(waiting, r, func(lost, expired context.Context, token uint64) error {
		if len(signals) > 0 {
			return nil
		}
		started = true
		return t.runChild(lost, expired, signals, token, command, r.commandOnly)
	})
	stop() // after this, a signal that has ended the wait is in the channel too
	if started || len(signals) == 0 {
		return err
	}
	s := (<-signals).(syscall.Signal)
	code := supervisor.SignalCode(s)
	if s == syscall.SIGINT && supervisor.HasTerminal() {
		code = supervisor.ExitInterrupted
	}
	return exitError{fmt.Errorf("the command has not run: %v", s), code}
}

// openLock creates a missing lock, or a lock set for a key.
func (t *task) openLock(ctx context.Context, key string) (*mirror.Node, error) {
	kind := kindLock
	if key != "" {
		kind = kindLockSet
	}
	node := &mirror.Node{Dir: t.dir, Name: cmp.Or(t.structure.Name, t.structure.ID.String()), ID: t.structure.ID, Timeout: t.timeout, Raise: true}
	exists, err := node.Exists(ctx, node.Name)
	if err != nil {
		return nil, err
	}
	if exists || t.structure.Name == "" {
		err = t.loadCopy(ctx, node, kind)
	}
	if t.structure.Name != "" && (!exists || errors.Is(err, fault.ErrNoBase)) { // another command may be creating it
		creator := *node
		creator.Create, creator.MayExist = kind, true
		if err = t.loadCopy(ctx, &creator, kind); err == nil {
			return &creator, nil
		}
	}
	if errors.Is(err, copycat.ErrKeyMissing) {
		err = fmt.Errorf("this command cannot hold an encrypted lock: %w", err)
	}
	return node, err
}

// holdLock calls work under the lock, and then releases it. ctx bounds only the wait.
func (t *task) holdLock(ctx context.Context, r lockRequest, work lockedWork) error {
	var node *mirror.Node
	err := t.onceStarted(ctx, t.timeout, func() (err error) {
		node, err = t.openLock(ctx, r.key)
		return err
	})
	if err != nil {
		return err
	}
	began := time.Now()
	lease, err := node.Lease(ctx, r.ttl)
	for ; errors.Is(err, nodestatus.Restarted); lease, err = node.Lease(ctx, r.ttl) {
		if r.wait >= 0 && time.Since(began) >= r.wait {
			return exitError{fmt.Errorf("%w: %w", lock.ErrLocked, err), exitLocked}
		}
		if err := pace.Sleep(ctx, restartPoll); err != nil {
			return err
		}
	}
	if r.wait > 0 {
		r.wait = max(r.wait-time.Since(began), 0)
	}
	if err != nil {
		return err
	}
	defer lease.End(ctx)

	var tasks sync.WaitGroup
	defer tasks.Wait()
	expired, expire := context.WithCancel(context.WithoutCancel(ctx))
	defer expire()
	lost, lose := context.WithCancelCause(expired)
	defer lose(nil)
	tasks.Go(func() {
		lose(lease.Keep(lost, r.ttl/3))
		select {
		case <-time.After(time.Until(lease.Until) - r.ttl/10): // for clock drift and scheduling
			expire()
		case <-expired.Done():
		}
	})
	granted := make(chan uint64, 1)
	tasks.Go(func() {
		req := inquiry.Request{Op: inquiry.Hold, Key: r.key, Value: r.label, Number: lease.Session, TTL: r.wait}
		_, err := node.Answer(lost, req, func(row inquiry.Row) error { granted <- row.Number; return nil })
		lose(err)
	})
	select {
	case token := <-granted:
		if lost.Err() == nil {
			err = work(lost, expired, token)
		}
		if lost.Err() != nil {
			return exitError{fmt.Errorf("the hold was lost: %w", context.Cause(lost)), exitLost}
		}
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-lost.Done():
	}
	if err = context.Cause(lost); errors.Is(err, lock.ErrLocked) {
		return exitError{err, exitLocked}
	}
	return err
}

// runChild runs a command as a lockedWork, and passes on signals and its exit code.
func (t *task) runChild(lost, expired context.Context, signals <-chan os.Signal, token uint64, command []string, commandOnly bool) error {
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Env = append(os.Environ(), fmt.Sprint("COPYCAT_LOCK_TOKEN=", token))
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = t.in, t.out, t.flags.Output(), time.Second
	if checked, ok := t.out.(*checkedOutput); ok {
		cmd.Stdout = checked.Writer // a file is inherited, so that a terminal stays one
	}
	messages := make(chan os.Signal, 4)
	defer signal.Stop(messages)
	for _, s := range supervisor.UserSignals() { // Notify would take an empty list for all signals
		signal.Notify(messages, s)
	}
	c, err := supervisor.Start(cmd, commandOnly)
	if err != nil {
		return err
	}
	exited := make(chan error, 1)
	go func() { exited <- c.Wait() }()
	for terminate, kill := lost.Done(), expired.Done(); ; {
		select {
		case s := <-signals:
			c.Signal(s.(syscall.Signal))
		case s := <-messages:
			c.Signal(s.(syscall.Signal))
		case <-terminate:
			terminate = nil
			c.Terminate()
		case <-kill:
			kill = nil
			c.Signal(syscall.SIGKILL)
		case err := <-exited:
			if exit, ok := errors.AsType[*exec.ExitError](err); ok {
				return exitError{err, supervisor.EndCode(exit.Sys().(syscall.WaitStatus))}
			}
			return err
		}
	}
}
