package base

import (
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/inquiry"
)

func TestEditorJudgesTheCurrentKey(t *testing.T) {
	permanent, leased := inquiry.Row{Number: 1}, inquiry.Row{Number: 2, Lease: 9}
	for name, test := range map[string]struct {
		local, current inquiry.Row
		busy           bool // another writer changes the key before each write
		edit           inquiry.Edit
		want           inquiry.Refusal
		barriers       int
	}{
		"a plain put needs no read barrier":  {local: permanent, current: permanent},
		"the local copy lacks the lease":     {local: permanent, current: leased, want: inquiry.HasLifetime, barriers: 1},
		"only the local copy has the lease":  {local: leased, current: inquiry.Row{Number: 3}, barriers: 1},
		"the local copy lacks the revision":  {local: permanent, current: leased, edit: inquiry.Edit{Compare: true, Revision: 2, Keep: true}, barriers: 1},
		"the revision is outdated":           {local: permanent, current: leased, edit: inquiry.Edit{Compare: true, Revision: 1}, want: inquiry.Conflict, barriers: 1},
		"the key keeps changing":             {local: permanent, current: permanent, busy: true, barriers: maxEditAttempts - 1},
		"a chosen lifetime needs no compare": {local: leased, current: leased, busy: true, edit: inquiry.Edit{Clear: true}},
	} {
		barriers, writes := 0, 0
		editor := Editor{
			Get: func(level copycat.ReadLevel) (inquiry.Row, error) {
				if level == copycat.LocalRead {
					return test.local, nil
				}
				barriers++
				return test.current, nil
			},
			Write: func(edit inquiry.Edit) (inquiry.Row, error) {
				if test.busy {
					test.current.Number++
				}
				if edit.Compare && edit.Revision != test.current.Number {
					return inquiry.Row{Refusal: inquiry.Conflict}, nil
				}
				if !edit.Compare && !edit.Keep && !edit.Clear {
					t.Errorf("%s: the write may drop a lifetime unasked", name)
				}
				writes++
				return inquiry.Row{}, nil
			},
		}
		row, err := editor.edit(inquiry.Request{Op: inquiry.PutIf, Edit: test.edit})
		if err != nil || row.Refusal != test.want || (writes == 1) != (test.want == 0) || barriers != test.barriers {
			t.Errorf("%s: refusal %d, %v, after %d writes and %d read barriers", name, row.Refusal, err, writes, barriers)
		}
	}
}
