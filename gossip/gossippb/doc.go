// Package gossippb holds the messages of the gossip layer, generated from gossip.proto by .ci/generate.
// It is part of CopyCat's engine; applications use [github.com/copycat-replication/copycat] instead.
// Its API may change in any release.
//
// Package gossip says what they mean.
package gossippb
