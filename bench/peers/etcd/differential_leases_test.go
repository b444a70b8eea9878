package main

import (
	"errors"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/copycat-replication/copycat/structures/kv"
)

// leasePair is one lease in each system. Leases last longer than the test, so only revocations end them.
type leasePair struct {
	ours   kv.LeaseID
	theirs clientv3.LeaseID
}

func (p *pair) grant() {
	ttl := time.Duration(1+p.random.IntN(3)) * time.Hour
	ours, err := p.ours.Grant(p.Context(), ttl)
	theirs, theirErr := p.etcd.Grant(p.Context(), int64(ttl.Seconds()))
	p.check(err, theirErr)
	p.leases = append(p.leases, leasePair{ours.ID(), theirs.ID})
}

// lease returns one of the newest leases, which may have been revoked.
func (p *pair) lease() leasePair {
	if len(p.leases) == 0 {
		p.grant()
	}
	return p.leases[len(p.leases)-1-p.random.IntN(min(len(p.leases), 3))]
}

// agreeOnLease reports whether the lease was found, which both systems must agree on.
func (p *pair) agreeOnLease(ours, theirs error) bool {
	p.Helper()
	if errors.Is(ours, kv.ErrLeaseNotFound) && errors.Is(theirs, rpctypes.ErrLeaseNotFound) {
		return false
	}
	p.check(ours, theirs)
	return true
}

func (p *pair) attach() {
	key, l := p.key(), p.lease()
	ours, err := p.ours.Put(p.Context(), key, "leased", kv.WithLease(l.ours))
	theirs, theirErr := p.etcd.Put(p.Context(), key, "leased", clientv3.WithLease(l.theirs))
	if p.agreeOnLease(err, theirErr) {
		p.agree(nil, nil, ours.Revision, theirs.Header.Revision)
	}
}

func (p *pair) keepLease() {
	key := p.key()
	ours, err := p.ours.Put(p.Context(), key, "kept", kv.KeepTTL())
	theirs, theirErr := p.etcd.Put(p.Context(), key, "kept", clientv3.WithIgnoreLease())
	if errors.Is(theirErr, rpctypes.ErrKeyNotFound) { // etcd does not create the key
		theirs, theirErr = p.etcd.Put(p.Context(), key, "kept")
	}
	p.check(err, theirErr)
	p.agree(nil, nil, ours.Revision, theirs.Header.Revision)
}

func (p *pair) revoke() {
	l := p.lease()
	_, theirErr := p.etcd.Revoke(p.Context(), l.theirs)
	p.agreeOnLease(p.ours.Lease(l.ours).Revoke(p.Context()), theirErr)
}

func (p *pair) renew() {
	l := p.lease()
	_, theirErr := p.etcd.KeepAliveOnce(p.Context(), l.theirs)
	if !p.agreeOnLease(p.ours.Lease(l.ours).Renew(p.Context()), theirErr) {
		return
	}
	ours, err := p.ours.Lease(l.ours).Status(p.Context())
	theirs, theirErr := p.etcd.TimeToLive(p.Context(), l.theirs, clientv3.WithAttachedKeys())
	p.check(err, theirErr)
	var keys []string
	for _, key := range theirs.Keys {
		keys = append(keys, string(key))
	}
	slices.Sort(keys)
	drift := ours.Remaining - time.Duration(theirs.TTL)*time.Second
	if !slices.Equal(ours.Keys, keys) || ours.TTL != time.Duration(theirs.GrantedTTL)*time.Second || drift.Abs() > time.Minute {
		p.Fatalf("kv: %+v\netcd: %+v", ours, theirs)
	}
}
