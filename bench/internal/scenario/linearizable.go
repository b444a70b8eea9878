package scenario

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/copycat-replication/copycat/bench/internal/remote"
)

var errNotLinearizable = errors.New("the puts and gets were not shown to be linearizable")

// registerModel is one key. Inputs are of type *operation.
var registerModel = porcupine.Model{
	Init: func() any { return "" },
	Step: func(state, input, _ any) (bool, any) {
		o := input.(*operation)
		if o.Op == remote.OpPut {
			return true, o.Call.Value
		}
		return o.Reply.Value == state, state
	},
}

// checkLinearizable checks the puts and gets, and returns how many it has checked. A put that failed may
// take effect at any later time. Values are unique, so it matters only if a get saw it.
func checkLinearizable(history []operation) (checked int, _ error) {
	seen := make(map[string]bool)
	for _, o := range history {
		seen[o.Reply.Value] = true
	}
	byKey := make(map[string][]porcupine.Operation)
	for i := range history {
		o := &history[i]
		ended := int64(o.ended)
		switch {
		case o.Op == remote.OpPut && o.Failure != "" && seen[o.Call.Value]:
			ended = math.MaxInt64
		case o.Op != remote.OpPut && o.Op != remote.OpGet, o.Failure != "":
			continue
		}
		byKey[o.Key] = append(byKey[o.Key], porcupine.Operation{Input: o, Call: int64(o.began), Return: ended})
		checked++
	}
	for key, ops := range byKey {
		if verdict := porcupine.CheckOperationsTimeout(registerModel, ops, time.Minute); verdict != porcupine.Ok {
			return 0, fmt.Errorf("%w: key %s: %s", errNotLinearizable, key, verdict)
		}
	}
	return checked, nil
}
