package grouplog

import (
	"testing"
	"time"
)

func TestOnlyAMarkedSessionWithATTLExpiresEarly(t *testing.T) {
	t.Parallel()
	marked, proxy := Session{TTL: time.Second}, Session{TTL: time.Second}
	MarkEarlyExpiry(&marked.Nonce)
	MarkProxy(&proxy.Nonce)
	withoutTTL := Session{Nonce: marked.Nonce}
	if !marked.ExpiresEarly() || marked.IsProxy() || proxy.ExpiresEarly() || withoutTTL.ExpiresEarly() {
		t.Errorf("expires early: marked %t, proxy %t, without a TTL %t", marked.ExpiresEarly(), proxy.ExpiresEarly(), withoutTTL.ExpiresEarly())
	}
}
