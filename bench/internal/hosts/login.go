package hosts

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"
)

// loginTimeout is for a command of -ssh that has no limit of its own.
const loginTimeout = 20 * time.Second

// command runs a script on a host. The script must be one line without single quotes or backslashes, and with
// a space after each exclamation mark, so that every login shell passes it to sh unchanged.
func (c *Config) command(ctx context.Context, h *Host, script string) *exec.Cmd {
	return c.ssh(ctx, h, slices.Concat(c.options[h.Destination], []string{"sh -c '" + script + "'"}))
}

// ssh puts the destination first, where a wrapper may read it. OpenSSH also takes options after it.
func (c *Config) ssh(ctx context.Context, h *Host, args []string) *exec.Cmd {
	return exec.CommandContext(ctx, "sh", append([]string{"-c", "exec " + c.SSH + ` "$@"`, "ssh", h.Destination}, args...)...)
}

// batchOptions switch off the parts of a configuration that are meant for interactive logins, as scp does.
var batchOptions = []string{"-T", "-o", "RemoteCommand=none", "-o", "ClearAllForwardings=yes", "-o", "PermitLocalCommand=no"}

// chooseOptions probes each host, because a wrapper may reach only some of them with OpenSSH.
func (c *Config) chooseOptions(ctx context.Context) {
	accepted := make([][]string, len(c.Hosts))
	var probes sync.WaitGroup
	for i := range c.Hosts {
		probes.Go(func() { accepted[i] = c.acceptedOptions(ctx, &c.Hosts[i]) })
	}
	probes.Wait()
	c.options = map[string][]string{}
	for i, h := range c.Hosts {
		c.options[h.Destination] = accepted[i]
	}
}

// acceptedOptions returns batchOptions if the command passes them to OpenSSH, and nil for any other wrapper.
// With -G, OpenSSH prints its settings and does not connect.
func (c *Config) acceptedOptions(ctx context.Context, h *Host) []string {
	ctx, cancel := context.WithTimeout(ctx, loginTimeout/4)
	defer cancel()
	cmd := c.ssh(ctx, h, append([]string{"-G"}, batchOptions...))
	cmd.WaitDelay = time.Second
	out, _ := cmd.Output() // the login reports a command that does not work
	settings := strings.Split(string(out), "\n")
	noTerminal := slices.Contains(settings, "requesttty false") || slices.Contains(settings, "requesttty no")
	if noTerminal && slices.Contains(settings, "clearallforwardings yes") {
		return batchOptions
	}
	return nil
}

// platform names a host's system and architecture as Go does.
type platform struct{ system, arch string }

var architectures = map[string]string{
	"x86_64": "amd64", "amd64": "amd64", "aarch64": "arm64", "arm64": "arm64", "armv7l": "arm", "i686": "386",
	"ppc64le": "ppc64le", "s390x": "s390x", "riscv64": "riscv64", "loongarch64": "loong64",
}

// identityMark sets the answer apart from what a login prints by itself.
const identityMark = "copycat-bench:"

// identify logs in, and returns the host's platform and the address for the other hosts.
func (c *Config) identify(ctx context.Context, h *Host) (platform, netip.Addr, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, loginTimeout, fmt.Errorf("no answer within %v", loginTimeout))
	defer cancel()
	said := &lastWords{to: io.Discard}
	cmd := c.command(ctx, h, "echo "+identityMark+" $(uname -sm) $SSH_CONNECTION")
	cmd.Stderr, cmd.WaitDelay = said, time.Second
	out, err := cmd.Output()
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if err != nil && !errors.Is(err, exec.ErrWaitDelay) { // a shared connection's master keeps the output open
		return platform{}, netip.Addr{}, fmt.Errorf("log in: %w", said.explain(err))
	}
	target, loggedInAt, err := parseIdentity(string(out))
	if err != nil {
		return platform{}, netip.Addr{}, err
	}
	address, err := resolve(ctx, h.address(loggedInAt))
	return target, address, err
}

func parseIdentity(out string) (_ platform, loggedInAt string, _ error) {
	_, line, _ := strings.Cut(out, identityMark)
	line, _, _ = strings.Cut(line, "\n")
	fields := strings.Fields(line) // system, machine, and the client's and the server's address and port
	if len(fields) < 2 {
		return platform{}, "", fmt.Errorf("the login runs no shell commands: it said %.200q", out)
	}
	target := platform{strings.ToLower(fields[0]), architectures[fields[1]]}
	if known := slices.Contains([]string{"linux", "darwin", "freebsd"}, target.system); !known || target.arch == "" {
		return platform{}, "", fmt.Errorf("cannot build for %s on %s", fields[0], fields[1])
	}
	if len(fields) == 6 {
		loggedInAt = fields[4]
	}
	return target, loggedInAt, nil
}

// resolve prefers IPv4, as CopyCat does.
func resolve(ctx context.Context, name string) (netip.Addr, error) {
	all, err := net.DefaultResolver.LookupNetIP(ctx, "ip", name)
	if err != nil {
		return netip.Addr{}, fmt.Errorf("its address for the other hosts, which -host takes after a comma: %w", err)
	}
	for _, a := range all {
		if a.Unmap().Is4() {
			return a.Unmap(), nil
		}
	}
	return all[0], nil
}

const (
	keptLines = 3
	maxLine   = 4 << 10
)

// lastWords is the standard error of ssh. It passes lines on with a prefix, and keeps the last to explain a failure.
type lastWords struct {
	to     io.Writer
	prefix string

	mu      sync.Mutex
	partial []byte
	lines   []string
}

func (w *lastWords) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for piece := range bytes.Lines(p) {
		if w.partial = append(w.partial, piece...); bytes.HasSuffix(piece, []byte("\n")) || len(w.partial) > maxLine {
			w.endLineLocked()
		}
	}
	return len(p), nil
}

func (w *lastWords) endLineLocked() {
	line := strings.TrimSpace(printable(string(w.partial)))
	if w.partial = nil; line != "" {
		_, _ = fmt.Fprintln(w.to, w.prefix+line)
		w.lines = append(w.lines[max(0, len(w.lines)+1-keptLines):], line)
	}
}

// explain adds the last lines to an error.
func (w *lastWords) explain(err error) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.endLineLocked(); len(w.lines) == 0 {
		return err
	}
	return fmt.Errorf("%s (%w)", strings.Join(w.lines, "; "), err)
}
