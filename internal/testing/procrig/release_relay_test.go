//go:build system

package procrig

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/node/creds/pki"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/netproxy"
)

// TestReleaseRelays cuts links beside the last release. Each
// mix of the two builds is at the ends of a cut link and its relay. The nodes use TLS and a cluster key, and the CA is
// rolled during each cut: the search runs while the certificates change, and the relayed connections are revoked.
func TestReleaseRelays(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, lastRelease)
	for name, binaries := range map[string][3]string{
		"old relay":             {"", "", old},
		"old end":               {"", old, ""},
		"old leader":            {old, "", ""},
		"old end and relay":     {"", old, old},
		"old leader and relay":  {old, "", old},
		"old ends":              {old, old, ""},
		"this build everywhere": {},
	} {
		t.Run(name, func(t *testing.T) { relayWhileTheCARolls(t, binaries) })
	}
}

// relayWhileTheCARolls takes the binaries of the leader, of the other end, and of the relay.
func relayWhileTheCARolls(t *testing.T, binaries [3]string) {
	certs := t.TempDir()
	r, s, subs := begin(t, Options{SharedKey: true}, func(r *Rig) {
		certify(t, r, certs)
		for i, n := range r.Nodes {
			n.Binary = binaries[i]
		}
	})
	a, b := r.Nodes[0], r.Nodes[1]
	lead(r, s, a, b)
	separateSites(r, 10*time.Millisecond)
	r.Wait(2*time.Minute, "direct links", func() (bool, string) { return !isRelaying(a) && !isRelaying(b), "a relay is in use" })

	roll := func(step func() error) {
		t.Helper()
		const reloaded = "key and certificate files reloaded"
		before := make(map[*Node]int)
		for _, n := range r.Nodes {
			before[n] = strings.Count(n.Log(), reloaded)
		}
		if err := step(); err != nil {
			t.Fatal(err)
		}
		for _, n := range r.Nodes {
			r.Wait(time.Minute, "a reload", func() (bool, string) {
				return strings.Count(n.Log(), reloaded) > before[n], fmt.Sprint("node ", n.Number)
			})
		}
	}
	roll(func() error { _, err := pki.AddAuthority(certs, time.Now()); return err })

	healed := r.Fault("the link between nodes 1 and 2 is cut")
	r.Net.Cut(netproxy.Node(a.Number), netproxy.Node(b.Number))
	r.Net.Cut(netproxy.Node(b.Number), netproxy.Node(a.Number))
	roll(func() error { _, _, err := pki.Renew(certs, nil, time.Now(), time.Now().AddDate(1, 0, 0)); return err })
	r.More(50, subs...)
	roll(func() error { return pki.DropAuthorities(certs) })
	r.More(50, subs...)
	for _, n := range []*Node{a, b} {
		r.Wait(time.Minute, "a relay", func() (bool, string) { return isRelaying(n), fmt.Sprint("node ", n.Number, " uses none") })
	}
	r.Net.Heal()
	healed()
	for _, n := range r.Nodes {
		if strings.Contains(n.Log(), "malformed") {
			t.Errorf("node %d got bytes that it does not know", n.Number)
		}
	}
	finish(t, r)
}

var linkDownChange = regexp.MustCompile(`health condition (raised|cleared)".* kind=link_down`)

// isRelaying reports whether a node has the condition link_down. The transport's own warning would not do,
// because it is rate-limited: a node that loses its relay and finds it again logs only the loss.
func isRelaying(n *Node) bool { return isRaised(n, linkDownChange) }

// isRaised reports whether the last logged change of a condition has raised it.
func isRaised(n *Node, change *regexp.Regexp) bool {
	changes := change.FindAllStringSubmatch(n.Log(), -1)
	return len(changes) > 0 && changes[len(changes)-1][1] == "raised"
}

// certify gives all nodes certificates from a new CA in dir.
func certify(t *testing.T, r *Rig, dir string) {
	var nodes []pki.Node
	for _, n := range r.Nodes {
		name := fmt.Sprint("node", n.Number)
		nodes = append(nodes, pki.Node{Name: name, Hosts: []string{n.front.ip}})
		n.Credentials.TLSDir = filepath.Join(dir, name)
	}
	if _, err := pki.Issue(dir, nodes, time.Now(), time.Now().AddDate(1, 0, 0)); err != nil {
		t.Fatal(err)
	}
}
