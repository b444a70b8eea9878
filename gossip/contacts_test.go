package gossip

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"
)

func testContacts(peers, remembered []string) *contacts {
	c := &contacts{}
	c.init(peers, remembered, rand.New(rand.NewPCG(1, 1)), time.Unix(1000, 0))
	return c
}

func testAddress(n int) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, byte(n >> 8), byte(n)}), 7000)
}

// Of too many addresses the latest lost stay, and live ones come first.
func TestRememberedAddressesAreBounded(t *testing.T) {
	t.Parallel()
	var remembered []string
	for n := range 1000 {
		remembered = append(remembered, fmt.Sprintf("10.1.%d.%d:1", n>>8, n&255))
	}
	c := testContacts(nil, append(remembered, "not an address"))
	if got := len(c.addresses()); got != maxRemembered {
		t.Fatalf("%d addresses", got)
	}
	for n := range 300 {
		live, dead := member{address: testAddress(n), alive: true}, member{address: testAddress(n)}
		c.moved(member{}, live, time.Unix(2000, 0))
		if n >= 2 {
			c.moved(live, dead, time.Unix(int64(2000+n), 0))
		}
	}
	got := c.addresses()
	if len(got) != maxRemembered || c.alive.Load() != 2 {
		t.Fatalf("%d addresses, %d alive", len(got), c.alive.Load())
	}
	for n := range 300 {
		want := n < 2 || n >= 300-(maxRemembered-2)
		if slices.Contains(got, testAddress(n).String()) != want {
			t.Fatalf("address %d of a lost node: remembered %t, want %t", n, !want, want)
		}
	}
	c.expire(time.Unix(2000, 0).Add(time.Hour+150*time.Second), time.Hour)
	if got := len(c.addresses()); got != 2+150 {
		t.Fatalf("%d addresses after those lost before 150 are forgotten", got)
	}
}

// Each round takes the latest lost, and comes to all others in time.
func TestContactsComeToEveryone(t *testing.T) {
	t.Parallel()
	c := testContacts([]string{"peer-a:1", "peer-b:1"}, nil)
	for n := range 20 {
		c.moved(member{}, member{address: testAddress(n)}, time.Unix(int64(n), 0))
	}
	seen := make(map[string]bool)
	for range 20 {
		picked := c.candidates(perRejoin)
		if len(picked) != perRejoin || picked[0] != testAddress(19).String() || picked[1] != testAddress(18).String() {
			t.Fatalf("picked %v", picked)
		}
		for _, address := range picked {
			seen[address] = true
		}
	}
	if len(seen) != 22 {
		t.Fatalf("came to %d of 22 addresses", len(seen))
	}
	if all := c.candidates(100); len(all) != 22 {
		t.Fatalf("all are %d", len(all))
	}
	// Who is alive is not contacted.
	c.moved(member{}, member{address: testAddress(3), alive: true}, time.Unix(99, 0))
	if !c.answers(testAddress(3)) || c.answers(testAddress(5)) {
		t.Fatal("the wrong members are alive")
	}
}

// A node without peers queues no more than the bound, whatever it publishes.
func TestBroadcastsAreBounded(t *testing.T) {
	t.Parallel()
	m := start(t, testConfig(0))
	m.Found(testCluster(1))
	for n := range maxQueued + 100 {
		m.Publish(testReplicas(n))
	}
	if s := m.Stats(); s.Queued > maxQueued || s.Dropped == 0 {
		t.Fatalf("%+v", s)
	}
}

// Whoever is refused again and again, for ever other reasons and under ever other
// names, does not fill the log; nor does he end it for others for good.
func TestRefusalsInTheLogAreBounded(t *testing.T) {
	t.Parallel()
	c := testContacts(nil, nil)
	now := time.Unix(1000, 0)
	if !c.firstRefusal("a", "x", now) || c.firstRefusal("a", "x", now.Add(time.Hour)) || !c.firstRefusal("b", "x", now) {
		t.Fatal("one and the same is told once")
	}
	told := 0
	for i := range 1000 {
		if c.firstRefusal("a", fmt.Sprint("x", i%2), now.Add(time.Hour)) {
			told++
		}
		if c.firstRefusal(fmt.Sprint(i), "x", now.Add(time.Hour)) {
			told++
		}
	}
	if told > 2*maxKnownQuarrels {
		t.Errorf("told %d times at once", told)
	}
	if !c.firstRefusal("c", "x", now.Add(2*time.Hour)) {
		t.Error("who comes later is never told of")
	}
	if len(c.quarrels) > maxKnownQuarrels {
		t.Errorf("%d refusals are remembered", len(c.quarrels))
	}
}

// In a large cluster each kind of address has its share of what is remembered.
func TestLargeClusterRemembersNames(t *testing.T) {
	t.Parallel()
	c := testContacts([]string{"10.9.9.9:1"}, []string{"10.8.8.8:1"})
	for n := range 500 {
		c.live[testAddress(n).String()], c.live[fmt.Sprintf("node-%d:7000", n)] = 1, 1
	}
	got := c.addresses()
	names := len(slices.DeleteFunc(slices.Clone(got), func(a string) bool { return !strings.HasPrefix(a, "node-") }))
	if len(got) != maxRemembered || names < maxRemembered/3 || names > maxRemembered/2 || !slices.Contains(got, "10.8.8.8:1") {
		t.Errorf("%d names among %v", names, got)
	}
	if after := testContacts(c.peers, got); after.candidates(after.most())[0] != c.peers[0] {
		t.Error("after a restart the given peer does not come first")
	}
}
