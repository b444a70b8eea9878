package archiving

import (
	"maps"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
)

const (
	// MaxAncestors bounds a cluster's recorded descent. The most distant ancestors are left out.
	MaxAncestors = 64
	// maxDirectories bounds the directories that a node remembers.
	maxDirectories = 16
)

// Ancestors returns the IDs of the clusters from which this one was restored, the nearest first. The caller must
// not change them.
func (s *Service) Ancestors() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ancestors
}

// LearnAncestors adopts a descent that reaches further back than the known one. Polls spread it to all nodes.
func (s *Service) LearnAncestors(ancestors []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.learnAncestorsLocked(ancestors)
}

func (s *Service) learnAncestorsLocked(ancestors []string) {
	if len(ancestors) <= len(s.ancestors) || len(ancestors) > MaxAncestors {
		return
	}
	for _, ancestor := range ancestors {
		if _, err := id.ParseCluster(ancestor); err != nil {
			return
		}
	}
	s.ancestors = slices.Clone(ancestors)
}

// DirectoryArchive returns the ID of the archive that this node has last found in a directory, or "".
func (s *Service) DirectoryArchive(path string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.directories[path]
}

// RememberDirectory records that a directory holds an archive, until End.
func (s *Service) RememberDirectory(path, archive string) {
	s.mu.Lock()
	next := map[string]string{}
	if len(s.directories) < maxDirectories {
		maps.Copy(next, s.directories)
	}
	next[path] = archive
	s.directories = next
	s.mu.Unlock()
	s.storeMemory()
}

// storeMemory writes the ancestors and the directories to the data directory, if they have changed.
func (s *Service) storeMemory() {
	update := func(i *datadir.Identity) (changed bool) {
		s.mu.Lock()
		defer s.mu.Unlock()
		changed = !slices.Equal(i.Ancestors, s.ancestors) || !maps.Equal(i.ArchiveDirs, s.directories)
		i.Ancestors = s.ancestors
		i.ArchiveDirs = s.directories
		return changed
	}
	if stored := s.Dir.Identity(); !update(&stored) {
		return
	}
	if err := s.Dir.Change(func(i *datadir.Identity) { update(i) }); err != nil {
		s.Log.Debug("the archive's identity was not recorded", "error", err) // the next tick tries again
	}
}
