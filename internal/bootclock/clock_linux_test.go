package bootclock

import (
	"fmt"
	"os"
	"testing"
	"time"
)

// The kernel's uptime includes suspend, so the clock has to be that one.
func TestClockIsTheUptime(t *testing.T) {
	now := systemClock()
	before := now()
	text, err := os.ReadFile("/proc/uptime")
	if err != nil {
		t.Skip(err)
	}
	after := now()
	var seconds float64
	if _, err := fmt.Sscan(string(text), &seconds); err != nil {
		t.Fatal(err)
	}
	if seconds+1 < float64(before.Unix()) && before.Year() < 2000 {
		t.Skip("the container reports its own uptime")
	}
	if uptime := time.Unix(0, int64(seconds*1e9)); before.Year() >= 2000 || after.Before(before) || after.Add(time.Second).Before(uptime) {
		t.Errorf("read %v and %v around an uptime of %v s", before.UnixNano(), after.UnixNano(), seconds)
	}
}
