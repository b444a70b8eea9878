package inquiry

// Edit has the conditions and options of PutIf and DeleteIf.
type Edit struct {
	Compare  bool   // the key must have Revision
	Revision uint64 // 0: the key is absent
	// A key's lifetime is its expiry, lease or session. A put overwrites a key that has one only with Keep, Clear,
	// Lease or Request.TTL.
	Keep, Clear bool
	Lease       uint64
	Fence       string
	Token       uint64 // of Fence
}

// Refusal says why an edit has changed nothing. Its row describes the key.
type Refusal uint8

// The refusals.
const (
	Conflict    Refusal = iota + 1 // the key does not have Edit.Revision
	HasLifetime                    // the put would drop it unasked
)
