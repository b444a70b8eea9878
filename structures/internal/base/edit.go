package base

import (
	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/inquiry"
)

// maxEditAttempts bounds how often an edit checks a key that other writers keep changing.
const maxEditAttempts = 4

// Editor is a map or a sharded store that answers one put or deletion.
type Editor struct {
	// Get returns the key's row, which is zero if the key is absent.
	Get func(copycat.ReadLevel) (inquiry.Row, error)
	// Write commits the request with the given Edit in place of its own. The only refusal is Conflict.
	Write func(inquiry.Edit) (inquiry.Row, error)
}

// Answer yields the result of a put or a deletion. It writes on the condition that the key still has the revision that
// it has checked. So the first check may be stale, and costs no round trip. Only a linearizable read leads to a refusal.
func (e Editor) Answer(req inquiry.Request, yield func(inquiry.Row) error) error {
	row, err := e.edit(req)
	if err != nil {
		return err
	}
	row.Key, row.Value = req.Key, ""
	return yield(row)
}

func (e Editor) edit(req inquiry.Request) (inquiry.Row, error) {
	edit := req.Edit
	choosesLifetime := edit.Keep || edit.Clear || edit.Lease != 0 || req.TTL != 0
	guardsLifetime := req.Op == inquiry.PutIf && !choosesLifetime
	if !guardsLifetime && !edit.Compare {
		return e.Write(edit)
	}
	for attempt := range maxEditAttempts {
		level := copycat.Linearizable
		if attempt == 0 {
			level = copycat.LocalRead
		}
		key, err := e.Get(level)
		switch {
		case err != nil:
			return inquiry.Row{}, err
		case req.Edit.Compare && key.Number != req.Edit.Revision:
			key.Refusal = inquiry.Conflict
		case guardsLifetime && (!key.Time.IsZero() || key.Lease != 0 || key.Session != 0):
			key.Refusal = inquiry.HasLifetime
		default:
			edit.Compare, edit.Revision = true, key.Number
			if written, err := e.Write(edit); written.Refusal != inquiry.Conflict {
				return written, err
			}
			continue
		}
		if level == copycat.Linearizable {
			return key, nil
		}
	}
	// The key had no lifetime at the last check. If it has just got one, the put keeps that.
	edit = req.Edit
	edit.Keep = edit.Keep || guardsLifetime
	return e.Write(edit)
}
