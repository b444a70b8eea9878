package security

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"strings"
	"testing"
)

func TestResolveOverRestarts(t *testing.T) {
	var (
		key     = Credentials{Key: []byte("k")}
		onlyTLS = Credentials{TLS: &tls.Config{}}
		both    = Credentials{Key: key.Key, TLS: onlyTLS.TLS}
	)
	type restart struct {
		mode Mode
		has  Credentials
		want Posture
	}
	for name, restarts := range map[string][]restart{
		"both on and off": {
			{Accept, both, Posture{Accepting, Accepting}}, {Prefer, both, Posture{Preferring, Preferring}}, {Strict, both, Posture{Required, Required}},
			{Prefer, both, Posture{Preferring, Preferring}}, {Accept, both, Posture{Accepting, Accepting}}, {"", Credentials{}, Posture{}},
		},
		"TLS beside a key, and both off in turn": {
			{"", key, Posture{Required, Off}}, {Accept, both, Posture{Required, Accepting}}, {Accept, both, Posture{Required, Accepting}},
			{Strict, both, Posture{Required, Required}}, {Prefer, both, Posture{Required, Preferring}}, {"", key, Posture{Required, Off}},
			{Prefer, key, Posture{Preferring, Off}}, {Accept, both, Posture{Accepting, Accepting}},
		},
		"a key beside TLS": {{Strict, onlyTLS, Posture{Off, Required}}, {Accept, both, Posture{Accepting, Required}}},
		"a named protection overrides the history": {
			{"", key, Posture{Required, Off}}, {PreferKey, both, Posture{Preferring, Required}}, {Accept, both, Posture{Accepting, Required}},
		},
		"a new node": {{AcceptTLS, both, Posture{Required, Accepting}}, {Prefer, both, Posture{Required, Preferring}}},
	} {
		var established Protection
		for i, r := range restarts {
			var got Posture
			if got, established = r.mode.Resolve(r.has, established); got != r.want {
				t.Errorf("%s, start %d: got %+v, want %+v", name, i, got, r.want)
			}
		}
	}
}

func TestOriginDropsWhatTheProgramReplaced(t *testing.T) {
	files := Files{ClusterKey: "k", OtherClusterKeys: "o", TLSCert: "c", TLSKey: "p", TLSCA: "a"}
	c := Credentials{Key: []byte{201, 202}, TLS: &tls.Config{RootCAs: x509.NewCertPool()}}
	o := NewOrigin(files, c)
	if got := o.Files(Credentials{Key: c.Key, TLS: c.TLS.Clone()}); got != files {
		t.Errorf("unchanged: %+v", got)
	}
	if got := o.Files(Credentials{}); got != (Files{}) {
		t.Errorf("removed: %+v", got)
	}
	c.TLS.RootCAs = x509.NewCertPool()
	if got := o.Files(Credentials{Key: []byte("own"), TLS: c.TLS}); got != (Files{OtherClusterKeys: "o"}) {
		t.Errorf("replaced: %+v", got)
	}
	if printed := fmt.Sprintf("%v %+v", o, c); strings.Contains(printed, "201 202") {
		t.Errorf("a key is printed: %s", printed)
	}
}
