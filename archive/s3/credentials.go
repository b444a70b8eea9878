package s3

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
)

const (
	// rereadAfter is how soon the store notices a changed file, or that keys without an expiry were replaced.
	rereadAfter = time.Minute
	// refreshBefore is how long before their expiry temporary keys are replaced.
	refreshBefore = 5 * time.Minute
	// refreshRetry is the longest pause after a failed refresh.
	refreshRetry = 10 * time.Second
	// refreshPatience is how long a request that has valid keys waits for new ones.
	refreshPatience = 500 * time.Millisecond
	// refreshTimeout bounds one refresh, with all of its requests and processes.
	refreshTimeout = 30 * time.Second
)

// keyCache holds the keys that sign requests. It replaces them before they expire, and keeps them for as long as
// they are valid if that fails.
type keyCache struct {
	// One goroutine at a time calls these. haveChanged reports whether the settings differ from those of the last keys.
	fetch       func(ctx context.Context, hasValidKeys bool) (aws.Credentials, error)
	haveChanged func() bool

	mu       sync.Mutex
	current  aws.Credentials
	previous aws.Credentials // a request in flight may be signed with these
	rejected bool            // the server no longer knows the current keys
	renewal  time.Time       // when to fetch keys even if no setting has changed
	due      time.Time       // of the next refresh
	running  *refresh        // or nil
}

// refresh is one look at the settings, and a call of fetch if that is needed. It outlives the request that has started it, by refreshTimeout at most.
type refresh struct {
	done chan struct{}
	err  error // set before done is closed
}

// ensure returns once the cache has keys to sign with, or the reason why it has none.
func (c *keyCache) ensure(ctx context.Context) error {
	c.mu.Lock()
	valid := c.isValidLocked()
	if valid && (c.running != nil || time.Now().Before(c.due)) {
		c.mu.Unlock()
		return nil
	}
	if c.running == nil {
		c.running = &refresh{done: make(chan struct{})}
		go c.run(c.running, valid, !time.Now().Before(c.renewal))
	}
	r := c.running
	c.mu.Unlock()

	var impatient <-chan time.Time
	if valid {
		impatient = time.After(refreshPatience)
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-impatient:
	case <-r.done:
		if !valid {
			return r.err
		}
	}
	return nil
}

func (c *keyCache) isValidLocked() bool {
	expired := c.current.CanExpire && !time.Now().Before(c.current.Expires)
	return c.current.AccessKeyID != "" && !expired && !c.rejected
}

func (c *keyCache) run(r *refresh, valid, renewalDue bool) {
	defer close(r.done)
	keysSuffice := valid && !renewalDue && !c.haveChanged()
	if keysSuffice && c.postpone() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), refreshTimeout)
	defer cancel()
	keys, err := c.fetch(ctx, valid)

	c.mu.Lock()
	defer c.mu.Unlock()
	c.running = nil
	r.err = err
	pause := refreshRetry
	if err == nil {
		c.previous = c.current
		c.current = keys
		c.rejected = false
		pause = rereadAfter
	}
	switch left := time.Until(c.current.Expires); {
	case !c.current.CanExpire:
	case err == nil:
		pause = max(left-refreshBefore, left/2)
	default:
		pause = min(pause, left/2)
	}
	c.renewal = time.Now().Add(pause)
	c.scheduleLocked()
}

// postpone ends a refresh without new keys, unless the server has rejected the current ones meanwhile.
func (c *keyCache) postpone() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.isValidLocked() {
		return false
	}
	c.running = nil
	c.scheduleLocked()
	return true
}

func (c *keyCache) scheduleLocked() {
	c.due = time.Now().Add(min(time.Until(c.renewal), rereadAfter))
}

// replace fetches keys in place of those that the server has rejected, unless another request has done so. It
// reports whether they differ.
func (c *keyCache) replace(ctx context.Context, rejected aws.Credentials) (bool, error) {
	c.mu.Lock()
	c.rejected = c.rejected || areSame(c.current, rejected)
	c.mu.Unlock()
	err := c.ensure(ctx)
	return !areSame(c.keys(), rejected), err
}

func areSame(a, b aws.Credentials) bool {
	return a.AccessKeyID == b.AccessKeyID && a.SecretAccessKey == b.SecretAccessKey && a.SessionToken == b.SessionToken
}

func (c *keyCache) keys() aws.Credentials {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.current
}

// redact removes the secrets from a text that a server has sent.
func (c *keyCache) redact(text string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return redact(text, c.current.SecretAccessKey, c.current.SessionToken, c.previous.SecretAccessKey, c.previous.SessionToken)
}

func redact(text string, secrets ...string) string {
	for _, secret := range secrets {
		if secret != "" {
			text = strings.ReplaceAll(text, secret, "(secret)")
		}
	}
	return text
}
