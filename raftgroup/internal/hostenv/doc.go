// Package hostenv gives the engine's packages the services of their host: the configuration, randomness,
// background tasks, the list of live nodes, RPCs to other hosts and the health of the log store.
// It knows no replicas or subscriptions.
package hostenv
