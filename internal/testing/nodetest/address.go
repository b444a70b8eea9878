package nodetest

import (
	"fmt"
	"math/rand/v2"
	"net"
	"runtime"
	"testing"
)

// OwnHost is a loopback address on which nobody else takes a port, where the
// system has more than one: for tests that give ports back, and take them again.
func OwnHost() string {
	if runtime.GOOS != "linux" {
		return "127.0.0.1"
	}
	return fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(63), rand.IntN(256), 1+rand.IntN(254))
}

// PortIn returns the port of an address.
func PortIn(t testing.TB, address string) (port int) {
	t.Helper()
	_, text, err := net.SplitHostPort(address)
	if err == nil {
		_, err = fmt.Sscan(text, &port)
	}
	if err != nil {
		t.Fatal(err)
	}
	return port
}
