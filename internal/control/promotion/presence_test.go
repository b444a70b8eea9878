package promotion

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
	"testing"

	"github.com/copycat-replication/copycat/internal/transport"
)

func TestPresence(t *testing.T) {
	t.Parallel()
	silence := context.DeadlineExceeded
	failedIn := func(ended step, err error) sighting {
		return sighting{call: silence, visit: visit{ended: ended, err: fmt.Errorf("node.test:1: %w", err)}}
	}
	silentIn := func(ended step) sighting {
		return sighting{call: silence, visit: visit{ended: ended, err: silence, timedOut: true}}
	}
	called := func(err error) sighting { return sighting{call: err, visit: silentIn(dialing).visit} }
	alert := &net.OpError{Op: "remote error", Err: errors.New("tls: bad certificate")}
	webServer := tls.RecordHeaderError{RecordHeader: [5]byte([]byte("HTTP/"))}
	plainNode := tls.RecordHeaderError{RecordHeader: [5]byte([]byte("CPYC\x01"))}
	noSuchHost := &net.DNSError{IsNotFound: true}
	for name, c := range map[string]struct {
		sighting
		want presence
	}{
		"a call is answered":         {called(nil), answering},
		"it is busy":                 {called(transport.ErrBusy), answering},
		"the key is rejected":        {failedIn(greeting, transport.ErrBadKey), answering},
		"only the visit succeeds":    {sighting{call: transport.ErrRefused, visit: visit{ended: greeting}}, answering},
		"at its remembered address":  {sighting{visit: failedIn(locating, noSuchHost).visit}, answering},
		"only gossip":                {sighting{gossips: true, call: silence, visit: silentIn(dialing).visit}, running},
		"gossip beside a rejection":  {sighting{gossips: true, call: alert, visit: failedIn(greeting, alert).visit}, running},
		"an older version":           {failedIn(greeting, transport.ErrOlderVersion), running},
		"a newer version":            {failedIn(greeting, transport.ErrNewerVersion), running},
		"a stale incarnation":        {called(transport.ErrStaleIncarnation), running},
		"no such host":               {failedIn(locating, noSuchHost), inDoubt},
		"the lookup hangs":           {silentIn(locating), inDoubt},
		"it may have moved":          {sighting{call: transport.ErrRefused, visit: failedIn(locating, noSuchHost).visit}, inDoubt},
		"a rejected certificate":     {failedIn(greeting, alert), inDoubt},
		"a rejection behind a relay": {called(alert), inDoubt},
		"a callback's rejection":     {failedIn(greeting, errors.New("revoked")), inDoubt},
		"a callback's own dial":      {failedIn(greeting, syscall.ECONNREFUSED), inDoubt},
		"a callback's own timeout":   {failedIn(greeting, silence), inDoubt},
		"a node without TLS":         {failedIn(greeting, plainNode), inDoubt},
		"it is starting":             {failedIn(greeting, transport.ErrNotReady), inDoubt},
		"no file descriptor":         {failedIn(dialing, syscall.EMFILE), inDoubt},
		"a proxy refuses":            {failedIn(proxying, syscall.ECONNREFUSED), inDoubt},
		"a proxy hangs up":           {failedIn(proxying, io.EOF), inDoubt},
		"a refusal":                  {failedIn(dialing, syscall.ECONNREFUSED), lost},
		"an unreachable host":        {failedIn(dialing, syscall.EHOSTUNREACH), lost},
		"silence":                    {silentIn(dialing), lost},
		"silence behind a proxy":     {silentIn(proxying), lost},
		"an ingress waits":           {silentIn(greeting), lost},
		"a slow handshake":           {sighting{call: silence, visit: visit{ended: greeting, err: silence, timedOut: true, cutShort: true}}, inDoubt},
		"an ingress hangs up":        {failedIn(greeting, io.EOF), lost},
		"an ingress resets":          {failedIn(greeting, syscall.ECONNRESET), lost},
		"another node":               {failedIn(greeting, transport.ErrWrongNode), lost},
		"another cluster":            {failedIn(greeting, transport.ErrWrongCluster), lost},
		"a web server":               {sighting{call: webServer, visit: failedIn(greeting, webServer).visit}, lost},
		"a web server, without TLS":  {failedIn(greeting, transport.ErrOtherProtocol), lost},
		"a corrupt handshake":        {failedIn(greeting, transport.ErrMalformed), inDoubt},
		"a key, to certificates":     {failedIn(greeting, errors.Join(transport.ErrKeyAlone, alert)), inDoubt},
		"a key, to a web server":     {failedIn(greeting, errors.Join(transport.ErrKeyAlone, webServer)), lost},
		"a key, to a cut refusal":    {failedIn(greeting, errors.Join(transport.ErrKeyAlone, plainNode)), inDoubt},
	} {
		got, cause := c.judge()
		if needsCause := got == running || got == inDoubt; got != c.want || needsCause != (cause != "") {
			t.Errorf("%s: verdict %d (%s), want %d", name, got, cause, c.want)
		}
	}
}
