// Package archive backs a cluster up continuously, and restores it as it was at any second.
//
// [Run] copies each structure's committed changes to a [Store], about once a second. It needs no subscriber and
// no keys. Call it on any number of nodes: one works, and another continues if that one fails.
//
// [Open] reads one moment of the archive as an ordinary backup, for [copycat.Restore], [copycat.RestoreStructure]
// and [copycat.VerifyBackup]. The backup holds nothing that was proposed after the requested time, and everything
// that was acknowledged three intervals before it. If the archive cannot prove that, Open fails and names the
// nearest moments for which it can. [Describe] lists what can be restored.
//
// Each cluster writes a timeline of its own, and so does a cluster after a restore, a promotion or a step back
// of its clock. So several can use one store without harming each other. Open picks a timeline only by recorded
// descent, and otherwise returns an [*AmbiguousError].
//
// Let no rule expire current objects: the archiver deletes what
// is no longer needed, and the objects of an idle structure are needed however old they are.
//
// docs/operations/archive.md is the manual, and docs/design/archive.md the design.
package archive
