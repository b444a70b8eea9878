package grouplog

import "bytes"

// earlyExpiryMark begins the nonce of a session that may expire early. To the applied state it is a nonce like
// any other, so it needs no feature level.
var earlyExpiryMark = []byte("\xffearly\x00\xff")

// MarkEarlyExpiry turns a random nonce into that of a session that may expire early.
func MarkEarlyExpiry(nonce *[16]byte) { copy(nonce[:], earlyExpiryMark) }

// ExpiresEarly reports whether the session's owner does without a lease, so that the leader may expire the
// session as soon as its node seems lost.
func (s *Session) ExpiresEarly() bool {
	return s.TTL > 0 && bytes.HasPrefix(s.Nonce[:], earlyExpiryMark)
}
