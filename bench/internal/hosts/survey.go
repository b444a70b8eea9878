package hosts

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/agent"
)

// Survey is what the hosts and their links can do, before any node runs.
type Survey struct {
	Hosts []HostFacts `json:"hosts"` // as in Config.Hosts
	Links []Link      `json:"links"`
}

// HostFacts describes one host.
type HostFacts struct {
	Name    string     `json:"name"`
	Center  string     `json:"center"`
	Address netip.Addr `json:"address"`
	agent.Facts
}

// Link is between the first hosts of two data centers, or between the first two hosts of one.
type Link struct {
	From      string        `json:"from"`
	To        string        `json:"to"`
	RoundTrip time.Duration `json:"rtt_ns"`
	// Rate is what one TCP connection carried in that direction, in bytes per second. It is not measured within a data center.
	Rate float64 `json:"bytes_per_second,omitempty"`
}

// Survey checks that each host reaches the ports of every other, and measures the disks and links.
func (f *Fleet) Survey() (*Survey, error) {
	f.tell("measuring the disks")
	survey, peers := &Survey{Hosts: make([]HostFacts, len(f.sessions))}, make([]agent.Peer, len(f.sessions))
	err := f.each(func(i int, s *session) error {
		peers[i] = agent.Peer{Name: s.Name, Address: f.addresses[i], Ports: f.config.Ports, Token: rand.Text()}
		m, err := s.call(agent.Order{Do: agent.DoListen, Self: peers[i]})
		if err == nil {
			peers[i].Ports, survey.Hosts[i] = m.Facts.Ports, HostFacts{s.Name, s.Center, f.addresses[i], *m.Facts}
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	f.tell("checking the ports, and measuring the round trips")
	trips := make([][]time.Duration, len(peers))
	err = f.each(func(i int, s *session) error {
		m, err := s.call(agent.Order{Do: agent.DoPing, Peers: slices.Delete(slices.Clone(peers), i, i+1)})
		if err == nil {
			trips[i] = slices.Insert(m.RoundTrips, i, 0)
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("%w. Fix the ports with -ports and open them, or give the host's address after a comma in -host", err)
	}
	for _, pair := range f.config.links() {
		from, to := pair[0], pair[1]
		link := Link{From: f.sessions[from].Center, To: f.sessions[to].Center, RoundTrip: min(trips[from][to], trips[to][from])}
		if link.From != link.To && !f.config.SkipBandwidth { // one at a time, because links share the hosts' own
			f.tell("measuring the bandwidth from %s to %s", link.From, link.To)
			m, err := f.sessions[from].call(agent.Order{Do: agent.DoStream, Peers: peers[to : to+1], RoundTrip: link.RoundTrip})
			if err != nil {
				return nil, err
			}
			link.Rate = m.Rate
		}
		survey.Links = append(survey.Links, link)
	}
	return survey, f.order(agent.DoRelease)
}

// links lists the pairs of hosts that stand for each Link.
func (c *Config) links() (pairs [][2]int) {
	isFirst := func(i int) bool { return i == 0 || c.Hosts[i].Center != c.Hosts[i-1].Center }
	for from := range c.Hosts {
		for to := from + 1; to < len(c.Hosts) && isFirst(from); to++ {
			if isFirst(to) || to == from+1 {
				pairs = append(pairs, [2]int{from, to})
			}
		}
	}
	return pairs
}

// Write shows the survey as three tables: hosts, TCP settings and links.
func (s *Survey) Write(w io.Writer) error {
	t := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	row := func(cells ...string) {
		for i := range cells {
			cells[i] = printable(cells[i])
		}
		_, _ = fmt.Fprintln(t, strings.Join(cells, "\t"))
	}
	row("host", "address", "system", "cores", "file system", "fsync, p50", "disk")
	names := []string{"TCP setting"}
	for _, h := range s.Hosts {
		m := &h.Machine
		row(h.Name, h.Address.String(), m.System, fmt.Sprint(m.Cores), cmp.Or(m.FileSystem, "-"), fmt.Sprintf("%.2f ms", m.SyncP50/1e3), fmt.Sprintf("%.0f MB/s", m.DiskRate/1e6))
		names = append(names, h.Name)
	}
	row()
	row(names...)
	for _, setting := range agent.TCPSettings {
		cells := []string{setting}
		for _, h := range s.Hosts {
			cells = append(cells, cmp.Or(h.TCP[setting], "-"))
		}
		row(cells...)
	}
	row()
	row("link", "round trip", "one TCP connection")
	for _, l := range s.Links {
		trip := fmt.Sprintf("%.1f ms", l.RoundTrip.Seconds()*1e3)
		switch {
		case l.From == l.To:
			row("within "+l.From, trip, "-")
		case l.Rate == 0:
			row(l.From+" → "+l.To, trip, "-")
		default:
			row(l.From+" → "+l.To, trip, fmt.Sprintf("%.1f MB/s", l.Rate/1e6))
		}
	}
	row()
	if lacking := s.lackingBBR(); len(lacking) > 0 {
		row("BBR is not available on " + strings.Join(lacking, ", ") + ". Lossy links and occasional changes over 14 KB need it: run modprobe tcp_bbr there.")
		row()
	}
	return t.Flush()
}

const (
	allowedAlgorithms = "net.ipv4.tcp_allowed_congestion_control"
	// distant is the round trip from which CopyCat uses BBR.
	distant = 5 * time.Millisecond
)

// lackingBBR names the Linux hosts that have a distant link, and refuse BBR to a process without root.
func (s *Survey) lackingBBR() (names []string) {
	for _, h := range s.Hosts {
		allowed := strings.Fields(h.TCP[allowedAlgorithms])
		refuses := len(allowed) > 0 && !slices.Contains(allowed, "bbr")
		isDistant := func(l Link) bool { return l.RoundTrip >= distant && (l.From == h.Center || l.To == h.Center) }
		if refuses && slices.ContainsFunc(s.Links, isDistant) {
			names = append(names, h.Name)
		}
	}
	return names
}
