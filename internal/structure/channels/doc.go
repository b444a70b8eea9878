// Package channels implements copycat.Channels, which has the contract. It adapts channels to a state machine, so the
// engine sees an ordinary subscription. The propose channel is the engine's own.
//
//   - A [Copy] stands for the program's copy (copy.go). ApplyBatch sends changes on the commit channel, and Restore sends a nil.
//     Both return once the program has confirmed them, so Capture always finds the copy complete and at rest.
//   - The error queue merges the errors of the engine and the Copy (errors.go).
//   - A [Handle] runs these parts, and ends them in order (handle.go).
//
// # An interrupted delivery
//
// A shutdown cannot wait for a program that has stopped reading. Apply then returns early, and the engine takes the
// changes for applied. So the Copy first marks itself as incomplete. It then produces no snapshot, and the Handle
// fails every proposal and read that the engine reports as successful.
package channels
