package grouplog

import "bytes"

// earlyExpiryMark begins the nonce of a session that may expire early. To older builds it is a nonce like any
// other, so the applied state is the same for all, and an older leader waits for the TTL.
var earlyExpiryMark = []byte("\xffearly\x00\xff")

// MarkEarlyExpiry turns a random nonce into that of a session that may expire early.
func MarkEarlyExpiry(nonce *[16]byte) { copy(nonce[:], earlyExpiryMark) }

// ExpiresEarly reports whether the session's owner does without a lease, so that the leader may expire the
// session as soon as its node seems lost.
func (s *Session) ExpiresEarly() bool {
	return s.TTL > 0 && bytes.HasPrefix(s.Nonce[:], earlyExpiryMark)
}
