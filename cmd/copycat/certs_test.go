package main

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
)

func readPrivate(t *testing.T, path string) string {
	t.Helper()
	info, err := os.Stat(path)
	noError(t, err)
	if info.Mode() != 0o600 {
		t.Errorf("%s has mode %s", path, info.Mode())
	}
	content, err := os.ReadFile(path)
	noError(t, err)
	return string(content)
}

func TestKeygen(t *testing.T) {
	t.Parallel()
	path := t.TempDir() + "/key"
	expect(t, 0, "created", "keygen", path)
	written, printed := readPrivate(t, path), expect(t, 0, "", "keygen")
	expect(t, 1, "file exists", "keygen", path)
	if written == printed || written != readPrivate(t, path) {
		t.Error("a key was repeated or replaced")
	}
	for _, text := range []string{written, printed} {
		if key, err := copycat.ParseClusterKey(text); len(key) != 32 {
			t.Errorf("%d bytes, %v", len(key), err)
		}
	}
}

func TestCertsAddsNodesToItsCA(t *testing.T) {
	t.Parallel()
	dir := t.TempDir() + "/new/certs"
	expect(t, 0, "created a CA", "certs", dir, "a.test")
	readPrivate(t, dir+"/ca.key")
	ca, err := os.ReadFile(dir + "/a.test/ca.crt")
	noError(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	expect(t, 0, "valid until", "certs", "-days", "2", dir, "zürich=127.0.0.1,[::1],*.pods.test")
	for host, name := range map[string]string{"a.test": "a.test", "127.0.0.1": "zürich", "::1": "zürich", "x.pods.test": "zürich"} {
		readPrivate(t, dir+"/"+name+"/tls.key")
		pair, err := tls.LoadX509KeyPair(dir+"/"+name+"/tls.crt", dir+"/"+name+"/tls.key")
		noError(t, err)
		for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
			_, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: host, KeyUsages: []x509.ExtKeyUsage{usage}})
			noError(t, err)
		}
		if brief := time.Until(pair.Leaf.NotAfter) < 72*time.Hour; brief != (name == "zürich") || pair.Leaf.IsCA {
			t.Errorf("%s expires at %s; CA: %t", name, pair.Leaf.NotAfter, pair.Leaf.IsCA)
		}
	}
}

func TestCertsChangesNothingWhenItRefuses(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	refuses := func(code int, why string, nodes ...string) {
		t.Helper()
		before := files(t, dir)
		expect(t, code, why, append([]string{"certs", dir}, nodes...)...)
		if after := files(t, dir); after != before {
			t.Errorf("%q changed\n%s\nto\n%s", nodes, before, after)
		}
	}
	refuses(2, "at least one node")
	refuses(2, "two nodes are named", "127.0.0.1", "127.0.0.1")
	refuses(2, "cannot name a directory", "../up=a.test")
	refuses(2, "without a port", "a=a.test:11983")
	refuses(2, "not an IP address", "127.0.0.256")
	refuses(2, "to listen on", "0.0.0.0")
	expect(t, 1, "nothing was written", "certs", dir, "a", "ca.key") // fails midway, at the new CA's file
	expect(t, 0, "created a CA", "certs", dir, "a")
	refuses(1, "nothing was written", "b", "a")
	noError(t, os.Remove(dir+"/ca.key"))
	refuses(1, "ca.key: no such file", "b")
	noError(t, os.Remove(dir+"/ca.crt"))
	refuses(1, "has node certificates", "b")
}

func TestCertsRenewsAndRollsTheCA(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	expect(t, 1, "ca.crt: no such file", "certs", "-add-ca", dir)
	expect(t, 0, "created a CA", "certs", dir, "a=a.test,127.0.0.1", "b.test")
	secrets := func() string { return readPrivate(t, dir+"/ca.key") + readPrivate(t, dir+"/a/tls.key") }
	original, first := secrets(), tlsOf(t, dir+"/b.test").RootCAs
	verify := func(node, host string, roots *x509.CertPool) error {
		pair, err := tls.LoadX509KeyPair(dir+"/"+node+"/tls.crt", dir+"/"+node+"/tls.key")
		noError(t, err)
		_, err = pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: host, CurrentTime: time.Now().AddDate(0, 0, 800)})
		return err
	}
	refuses := func(code int, why string, args ...string) {
		t.Helper()
		before := files(t, dir)
		if expect(t, code, why, append([]string{"certs", dir}, args...)...); files(t, dir) != before {
			t.Errorf("%q changed files", args)
		}
	}
	refuses(1, "no such file", "-renew", "a", "absent")
	refuses(1, "only one CA", "-drop-ca")
	refuses(2, "separate steps", "-add-ca", "-renew")
	expect(t, 0, "for a.test, 127.0.0.1", "certs", "-renew", "-days", "900", dir, "a")
	if verify("a", "127.0.0.1", first) != nil || verify("b.test", "b.test", first) == nil {
		t.Error("want a renewed, and b not")
	}

	added := expect(t, 0, "the old and the new CA", "certs", "-add-ca", dir)
	noError(t, os.Remove(dir+"/b.test/ca.crt")) // as if that run had been interrupted
	expect(t, 0, added, "certs", "-add-ca", dir)
	both := tlsOf(t, dir+"/b.test").RootCAs
	noError(t, verify("a", "a.test", both))
	refuses(1, "node a is from an older CA", "-drop-ca")
	expect(t, 0, "renewed", "certs", "-renew", "-days", "900", dir)
	expect(t, 0, "for c.test", "certs", "-renew", "-days", "900", dir, "b.test=c.test")
	expect(t, 0, "only the new CA", "certs", "-drop-ca", dir)
	second := tlsOf(t, dir+"/a").RootCAs
	noError(t, verify("a", "a.test", both), verify("b.test", "c.test", second))
	if verify("a", "a.test", first) == nil || second.Equal(both) || secrets() != original {
		t.Error("the old CA is still in use, or a key has changed")
	}
}
