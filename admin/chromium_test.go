//go:build unix

package admin

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"
)

// browser drives one tab of headless Chromium. The DevTools protocol runs over a pair of pipes, as JSON
// messages that end in a zero byte.
type browser struct {
	t       *testing.T
	to      *os.File
	from    *os.File
	reader  *bufio.Reader
	session string
	calls   int

	requests []string // the URLs that the page has requested
	faults   []string // uncaught exceptions and violations of the security policy
}

// reply holds the fields that the tests read of any method's result.
type reply struct {
	TargetID, SessionID string
	Result              struct{ Value json.RawMessage }
	Data                []byte
}

func startBrowser(t *testing.T) *browser {
	t.Helper()
	binary := os.Getenv("COPYCAT_CHROMIUM")
	if binary == "" {
		t.Skip("set COPYCAT_CHROMIUM to a Chromium binary, or run .ci/browser")
	}
	profile := t.TempDir()
	cmd := exec.Command(binary, "--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
		"--disable-component-update", "--disable-sync", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--no-proxy-server",
		"--remote-debugging-pipe", "--user-data-dir="+profile, "about:blank")
	if os.Geteuid() == 0 { // Chromium's sandbox does not start as root
		cmd.Args = append(cmd.Args, "--no-sandbox")
	}
	commands, to, err := os.Pipe()
	must(t, err)
	from, replies, err := os.Pipe()
	must(t, err)
	cmd.ExtraFiles, cmd.SysProcAttr = []*os.File{commands, replies}, &syscall.SysProcAttr{Setpgid: true}
	cmd.Stderr, cmd.WaitDelay = t.Output(), 10*time.Second // Wait then also waits for the children, which share the pipe
	must(t, errors.Join(cmd.Start(), commands.Close(), replies.Close()))
	t.Cleanup(func() {
		_ = errors.Join(syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL), to.Close(), from.Close(), cmd.Wait())
	})

	b := &browser{t: t, to: to, from: from, reader: bufio.NewReader(from)}
	target := b.call("Target.createTarget", `{"url": "about:blank"}`).TargetID
	b.session = b.call("Target.attachToTarget", `{"flatten": true, "targetId": `+quote(target)+`}`).SessionID
	for _, domain := range []string{"Runtime", "Log", "Network"} {
		b.call(domain+".enable", "{}")
	}
	return b
}

func quote(text string) string {
	quoted, _ := json.Marshal(text) // a string always has an encoding
	return string(quoted)
}

// call runs a method, and records the events that arrive before its result.
func (b *browser) call(method, params string) reply {
	b.t.Helper()
	b.calls++
	_, err := fmt.Fprintf(b.to, `{"id": %d, "sessionId": %q, "method": %q, "params": %s}`+"\x00", b.calls, b.session, method, params)
	must(b.t, errors.Join(err, b.from.SetReadDeadline(time.Now().Add(patience))))
	for {
		data, err := b.reader.ReadBytes(0)
		must(b.t, err)
		var m struct {
			ID     int
			Method string
			Error  json.RawMessage
			Result reply
			Params struct {
				Request struct{ URL string }
				Entry   struct{ Source string }
			}
		}
		must(b.t, json.Unmarshal(data[:len(data)-1], &m))
		switch {
		case m.Error != nil:
			b.t.Fatalf("%s: %s", method, m.Error)
		case m.ID == b.calls:
			return m.Result
		case m.Method == "Network.requestWillBeSent":
			b.requests = append(b.requests, m.Params.Request.URL)
		case m.Method == "Runtime.exceptionThrown", m.Params.Entry.Source == "security":
			b.faults = append(b.faults, string(data))
		}
	}
}

func (b *browser) open(url string) { b.call("Page.navigate", `{"url": `+quote(url)+`}`) }

func (b *browser) resize(width, height int) {
	b.call("Emulation.setDeviceMetricsOverride", fmt.Sprintf(`{"width": %d, "height": %d, "deviceScaleFactor": 1, "mobile": false}`, width, height))
}

// evaluate returns an expression's value as JSON. As in the console, $ and $$ select elements.
func (b *browser) evaluate(expression string) string {
	b.t.Helper()
	return string(b.call("Runtime.evaluate", `{"includeCommandLineAPI": true, "expression": `+quote(expression)+`}`).Result.Value)
}

func (b *browser) await(condition string) {
	b.t.Helper()
	if !eventually(func() bool { return b.evaluate(condition) == "true" }) {
		b.t.Fatalf("never true: %s\npage: %s\nfaults: %v", condition, b.evaluate("document.body.innerText"), b.faults)
	}
}

// awaitText waits for a visible element that matches the selector and contains the text.
func (b *browser) awaitText(selector, text string) {
	b.t.Helper()
	b.await(fmt.Sprintf("$$(%s).some(e => e.checkVisibility() && e.textContent.includes(%s))", quote(selector), quote(text)))
}

func (b *browser) click(selector string) {
	b.t.Helper()
	b.await(fmt.Sprintf("$(%[1]s).focus(), $(%[1]s).click(), true", quote(selector)))
}
