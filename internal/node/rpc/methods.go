// Package rpc has what the nodes' RPCs share above the transport: the method numbers, the fan-out to many
// nodes, and the named services that carry a program's own RPCs.
package rpc

// The methods that a node answers itself. Those up to catalog.MaxMethod belong to raftgroup and the catalog.
// The numbers are part of the protocol between releases. A node passes one that it does not know to the catalog.
const (
	// MethodRemoval carries the request and the answer of package removal as JSON.
	MethodRemoval uint16 = 64
	// MethodSites carries a message of package sites as JSON in each direction.
	MethodSites uint16 = 75
	// MethodPromotion carries a message of package promotion as JSON in each direction. It needs the cluster's credentials.
	MethodPromotion uint16 = 79
	// MethodIncarnations carries a question of package promotion about timelines and rebuilt groups, and its answer, as JSON.
	MethodIncarnations uint16 = 80
	// MethodRoster has an empty request, and a report of package roster as JSON as its answer.
	MethodRoster uint16 = 81
	// MethodArchiveHurry names an archiver, and asks it for an early round. Its answer is empty or a refusal as text.
	MethodArchiveHurry uint16 = 83
	// MethodArchivePoll carries a poll of package archiving and its answer as JSON.
	MethodArchivePoll uint16 = 84
	// MethodArchiveTail asks for a raftgroup.LogRun. Package archiving has the encoding.
	MethodArchiveTail uint16 = 85
	// MethodArchiveEnd says that archiving has ended. Its request is empty, and its answer is empty or a refusal as text.
	MethodArchiveEnd uint16 = 86
	// MethodReport has an empty request, and a clusterstatus.Report as its answer.
	MethodReport uint16 = 87
	// MethodPing has neither, and makes the transport measure the round-trip time as any call does. A request that is not
	// empty asks the node to dial the caller, and its answer is the failure as text.
	MethodPing uint16 = 88
	// MethodSyncTime has an empty request. Its answer is the typical duration of a sync in nanoseconds, as a
	// uvarint, or empty if there has been none.
	MethodSyncTime uint16 = 89
	// MethodDegraded has neither. It says that the caller's link to this node is degraded.
	MethodDegraded uint16 = 91
	// MethodReserve carries a request of package reservation as JSON, and has an empty answer.
	MethodReserve uint16 = 93
	// MethodService carries a service name, preceded by its length as a uvarint, and the request.
	MethodService uint16 = 95
)
