package api

import (
	"crypto/sha256"
	"crypto/subtle"
	"net"
	"net/http"
	"net/url"
	"strings"
)

// Protect refuses requests that other web sites make through a browser and, if token is set, requests
// without it. The probes stay open. loopback says whether the listener is reachable only from this machine.
func Protect(next http.Handler, token string, loopback bool) http.Handler {
	origins := http.NewCrossOriginProtection()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/livez" || r.URL.Path == "/readyz":
			next.ServeHTTP(w, r)
		case origins.Check(r) != nil:
			fail(w, r, refuse(http.StatusForbidden, "cross-origin writes are refused"))
		case token == "" && loopback && !isDirect(r.Host): // DNS rebinding
			fail(w, r, refuse(http.StatusForbidden, "without a token, the Host must be localhost or an IP address"))
		case token != "" && !hasToken(r, token):
			w.Header()["Www-Authenticate"] = []string{`Bearer realm="kvstore"`, `Basic realm="kvstore"`}
			fail(w, r, refuse(http.StatusUnauthorized, "the bearer token is missing or wrong"))
		default:
			next.ServeHTTP(w, r)
		}
	})
}

func isDirect(host string) bool {
	name := (&url.URL{Host: host}).Hostname()
	return strings.EqualFold(name, "localhost") || net.ParseIP(name) != nil
}

// hasToken also accepts the token as a password, so that a browser can open the admin pages.
func hasToken(r *http.Request, token string) bool {
	scheme, given, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if !strings.EqualFold(scheme, "Bearer") {
		_, given, _ = r.BasicAuth()
	}
	got, want := sha256.Sum256([]byte(strings.TrimSpace(given))), sha256.Sum256([]byte(token)) // hides the length too
	return subtle.ConstantTimeCompare(got[:], want[:]) == 1
}
