package grouplog

import "bytes"

// proxyMark begins the nonce of a proxy session. To the log it is a nonce like any other, so the
// applied state is the same for all.
var proxyMark = []byte("\xffproxy\x00\xff")

// MarkProxy turns a random nonce into that of a proxy session.
func MarkProxy(nonce *[16]byte) { copy(nonce[:], proxyMark) }

// IsProxy reports whether the session's node holds it for another process, the copycat command. The node has
// no copy of the state, so the session produces no snapshots.
func (s *Session) IsProxy() bool { return bytes.HasPrefix(s.Nonce[:], proxyMark) }

// OutlivesNode reports whether the session's owner may rely on it for its TTL, whatever happens to its node.
func (s *Session) OutlivesNode() bool { return s.TTL > 0 && s.IsProxy() }

// HasProducer reports whether any session could produce a snapshot.
func (t *SessionTable) HasProducer() bool {
	for _, s := range t.Live {
		if !s.IsProxy() {
			return true
		}
	}
	return false
}
