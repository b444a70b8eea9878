package agent

import (
	"net/netip"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/measure"
)

// Role is the value of remote.Variable that makes a program the agent.
const Role = "agent"

const (
	// Heartbeat is the time between two signs of life, in each direction.
	Heartbeat = time.Second
	// Patience is how long the agent outlives the harness's last sign of life.
	Patience = 15 * time.Second
)

// Verb says what an Order asks for.
type Verb string

// Each of these orders gets one Reply, and the harness waits for it before it sends the next of them.
const (
	DoListen  Verb = "listen"  // measure the host, and answer probes on its ports
	DoPing    Verb = "ping"    // check the ports of Peers, and measure their round trips
	DoStream  Verb = "stream"  // measure one TCP connection to the first of Peers
	DoRelease Verb = "release" // the ports, for the nodes
	DoStart   Verb = "start"   // a node, with Flags
	DoWipe    Verb = "wipe"    // the files of the node, which has exited
)

// These orders get no reply.
const (
	DoBeat  Verb = "beat"
	DoInput Verb = "input" // give Data to the node
	DoClose Verb = "close" // the node's input
	DoKill  Verb = "kill"  // the node
)

// Order is what the harness sends.
type Order struct {
	Do    Verb
	Self  Peer     `json:",omitzero"` // DoListen; ports of 0 are chosen by the agent
	Peers []Peer   `json:",omitempty"`
	Flags []string `json:",omitempty"`
	Data  []byte   `json:",omitempty"`
	// RoundTrip is that of DoStream's peer.
	RoundTrip time.Duration `json:",omitempty"`
}

// Peer is a host as the others reach it.
type Peer struct {
	Name    string
	Address netip.Addr
	Ports   Ports
	// Token is secret, and the host answers only probes that have it. That also shows that the right host has answered.
	Token string
}

// Ports are those of remote.Node: Main takes TCP, and Side TCP and UDP.
type Ports struct {
	Main uint16 `json:"main"`
	Side uint16 `json:"side"`
}

// Kind says what a Message is.
type Kind string

// The kinds of messages.
const (
	Beat   Kind = "beat"
	Reply  Kind = "reply"
	Output Kind = "output" // Data is from the node
	Exited Kind = "exited" // the node has, with Error unless its status was 0
)

// Message is what the agent sends.
type Message struct {
	Kind       Kind
	Error      string          `json:",omitempty"`
	Data       []byte          `json:",omitempty"`
	Facts      *Facts          `json:",omitempty"` // DoListen
	RoundTrips []time.Duration `json:",omitempty"` // DoPing, by peer
	Rate       float64         `json:",omitempty"` // DoStream, in bytes per second
	Dir        string          `json:",omitempty"` // DoStart: for the node's files
}

// Facts are what a host says of itself.
type Facts struct {
	Machine measure.Machine `json:"machine"`
	// TCP has the kernel's values of TCPSettings, as far as it has them.
	TCP map[string]string `json:"tcp,omitempty"`
	// Bind is the host's address if that is its own, and else the unspecified one, as behind a NAT.
	Bind  netip.Addr `json:"bind"`
	Ports Ports      `json:"ports"`
}

// TCPSettings are those of Linux that decide how fast a distant connection is. The agent only reads them.
var TCPSettings = []string{
	"net.ipv4.tcp_slow_start_after_idle",
	"net.ipv4.tcp_congestion_control",
	"net.ipv4.tcp_allowed_congestion_control",
	"net.ipv4.tcp_available_congestion_control",
	"net.ipv4.tcp_rmem",
	"net.ipv4.tcp_wmem",
	"net.ipv4.tcp_mtu_probing",
}
