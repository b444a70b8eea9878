// Command distmap is a distributed hashmap on top of CopyCat. Every process
// keeps the whole map in its own memory; CopyCat carries the changes.
//
// Without flags it shows what CopyCat does: three nodes in this one process,
// on loopback, with their data in a temporary directory. It ends by itself.
//
//	go run ./examples/distmap
//
// With -node it is one node of a real cluster, with a small HTTP interface:
//
//	export COPYCAT_PEERS=127.0.0.1:7201,127.0.0.1:7202,127.0.0.1:7203 COPYCAT_BOOTSTRAP_EXPECT=3
//	distmap -node a -dc berlin -port 7101 -gossip-port 7201 -http 127.0.0.1:8001
//	distmap -node b -dc paris  -port 7102 -gossip-port 7202 -http 127.0.0.1:8002
//	distmap -node c -dc lisbon -port 7103 -gossip-port 7203 -http 127.0.0.1:8003
//
//	PUT    /keys/{key}   body: the value. 200 after the change came back committed
//	DELETE /keys/{key}   likewise
//	GET    /keys/{key}   this node's copy of the value; 404 if it has none
//	GET    /keys         this node's copy of the whole map, as JSON
//	GET    /readyz       200 once this copy has caught up, while the node is healthy; else 503
//	GET    /status       what the node knows of itself and its replicas, as JSON
//	GET    /admin/       the cluster's status page; below it metrics, livez, readyz and status.json
//
// With ?consistent=true, a GET of keys is linearizable: it sees every write that any node has acknowledged.
//
// A key may hold any bytes, percent-encoded in the path. GET /keys shows a key or value that is
// not UTF-8, or starts with U+FFFD, as U+FFFD followed by its percent-encoding.
//
// A 503 to a PUT or DELETE says which of two things happened: the change was
// not made, or its outcome is not known and it may still be made. A 503 to a GET
// says that this node's copy is of no use at present: after a start, for example, until it is filled.
//
// Start reading at map.go, the data structure: subscribe, apply, snapshot and load.
// http.go has the routes, node.go runs one node, and demo.go the demonstration.
package main
