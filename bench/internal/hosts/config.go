package hosts

import (
	"errors"
	"flag"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/copycat-replication/copycat/bench/internal/agent"
)

// DefaultDir is on a disk, whereas /tmp is often in memory.
const DefaultDir = "/var/tmp"

// defaultSSH never asks for a password: the prompts of several hosts would mix.
const defaultSSH = "ssh -T -o BatchMode=yes -o ConnectTimeout=8"

const (
	maxHosts = 64
	// maxCenterBytes leaves room for the number in a host's name, which CopyCat gets as its rack.
	maxCenterBytes = 60
)

// Config says which hosts there are, and how they are reached.
type Config struct {
	Hosts []Host // data center by data center, in the order of their first mention
	SSH   string // a shell command, which gets the destination and the remote command as arguments
	Dir   string // on the hosts; empty: DefaultDir
	Ports agent.Ports
	// SkipBandwidth keeps Survey from filling the links. It then reports no rates.
	SkipBandwidth bool

	options map[string][]string // for ssh, by destination; set by Open
}

// Host is one value of -host.
type Host struct {
	Name        string // the data center's, with a number
	Center      string
	Destination string
	Address     string // empty: see Host.address
}

// AddFlags defines -host, -ssh and -ports.
func (c *Config) AddFlags(f *flag.FlagSet) {
	f.Func("host", "run a node on a real host, given as `DC=DESTINATION[,ADDRESS]`: its data center, what ssh takes to log in, and where\nthe other hosts reach it, if that differs. Repeat it for three hosts or more; the first data center leads", c.add)
	f.StringVar(&c.SSH, "ssh", defaultSSH, "with -host: the `command` that replaces ssh, with its options")
	f.Func("ports", "with -host: the nodes' two ports, as `MAIN,GOSSIP`. Both take TCP, and the second UDP too (default: free ones from 20000 to 32000)", c.setPorts)
}

func isText(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) })
}

func (c *Config) add(text string) error {
	center, rest, _ := strings.Cut(text, "=")
	destination, address, hasAddress := strings.Cut(rest, ",")
	h := Host{Center: strings.TrimSpace(center), Destination: destination, Address: address}
	endsInComma := hasAddress && address == ""
	switch {
	case h.Center == "" || destination == "" || endsInComma:
		return errors.New("need DC=DESTINATION or DC=DESTINATION,ADDRESS")
	case !isText(text):
		return errors.New("need printable text")
	case len(h.Center) > maxCenterBytes:
		return fmt.Errorf("the data center's name has %d bytes, at most %d", len(h.Center), maxCenterBytes)
	case strings.HasPrefix(destination, "-"):
		return errors.New("a destination cannot begin with a dash; options belong in -ssh")
	case len(c.Hosts) == maxHosts:
		return fmt.Errorf("at most %d hosts", maxHosts)
	}
	at, number := len(c.Hosts), 1
	for i, other := range c.Hosts {
		if strings.EqualFold(other.Center, h.Center) { // as CopyCat compares them
			h.Center, at, number = other.Center, i+1, number+1
		}
	}
	h.Name = fmt.Sprintf("%s-%d", h.Center, number)
	c.Hosts = slices.Insert(c.Hosts, at, h)
	return nil
}

func (c *Config) setPorts(text string) error {
	first, second, _ := strings.Cut(text, ",")
	main, mainErr := strconv.ParseUint(first, 10, 16)
	side, sideErr := strconv.ParseUint(second, 10, 16)
	if errors.Join(mainErr, sideErr) != nil || min(main, side) == 0 || main == side {
		return errors.New("need two different ports from 1 to 65535, such as 11983,12983")
	}
	c.Ports = agent.Ports{Main: uint16(main), Side: uint16(side)}
	return nil
}

// Centers names the data centers.
func (c *Config) Centers() (names []string) {
	for _, h := range c.Hosts {
		names = append(names, h.Center)
	}
	return slices.Compact(names)
}

// Validate reports every fault at once.
func (c *Config) Validate() error {
	var errs []error
	if len(c.Hosts) < 3 || len(c.Centers()) < 2 {
		errs = append(errs, fmt.Errorf("host: %d in %d data centers, need 3 or more in 2 or more", len(c.Hosts), len(c.Centers())))
	}
	if strings.TrimSpace(c.SSH) == "" {
		errs = append(errs, errors.New("ssh: need a command"))
	}
	if !isText(c.Dir) {
		errs = append(errs, fmt.Errorf("dir: %q, need printable text", c.Dir))
	}
	return errors.Join(errs...)
}

// remoteDir is Dir as the remote shell's cd takes it. A login begins in the home directory.
func (c *Config) remoteDir() string {
	switch {
	case c.Dir == "":
		return DefaultDir
	case strings.HasPrefix(c.Dir, "/"):
		return c.Dir
	case c.Dir == "~":
		return "."
	}
	return "./" + strings.TrimPrefix(c.Dir, "~/")
}

// address is the name or IP address at which the other hosts reach this one. A name in the destination may be an
// alias that only ssh knows. So the address at which the host has accepted the login, if it has told, comes before it.
func (h *Host) address(loggedInAt string) string {
	if h.Address != "" {
		return strings.Trim(h.Address, "[]")
	}
	name := strings.Trim(h.Destination[strings.LastIndex(h.Destination, "@")+1:], "[]")
	if u, err := url.Parse(h.Destination); err == nil && u.Scheme == "ssh" {
		name = u.Hostname()
	}
	if _, err := netip.ParseAddr(name); err != nil && loggedInAt != "" {
		return loggedInAt
	}
	return name
}

// Error is a failure of one host.
type Error struct {
	Host Host
	Err  error
}

func (e *Error) Error() string {
	return fmt.Sprintf("host %s (%s): %s", e.Host.Name, e.Host.Destination, printable(e.Err.Error()))
}

func (e *Error) Unwrap() error { return e.Err }

// printable keeps a host's output from controlling the terminal.
func printable(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, s)
}
