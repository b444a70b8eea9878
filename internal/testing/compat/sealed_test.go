//go:build system

package compat

import (
	"testing"
	"time"

	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
)

// sealedManifest is what testdata/sites has printed with -sealed. BeforeStep has the later time.
type sealedManifest struct{ BeforeStep, AfterStep archivedMoment }

func unpackSealed(t *testing.T, fixture string) (*storedCluster, sealedManifest) {
	m := reported[sealedManifest](t, fixture)
	return unpackCluster(t, fixture, m.AfterStep.Time), m
}

func TestReleasedSealedArchiveRestoresWhole(t *testing.T) {
	forEachFixture(t, "0.6", "-sealed", func(t *testing.T, fixture string) {
		s, m := unpackSealed(t, fixture)
		if timelines := modelrig.Must(archive.Describe(s.ctx, s.store))(t); len(timelines) != 2 {
			t.Errorf("the archive has %d timelines, want the sealed one and its successor", len(timelines))
		}
		s.expectRestore(m.BeforeStep.Time, m.BeforeStep.Contents)
		s.expectRestore(m.AfterStep.Time, m.AfterStep.Contents)
		s.expectRestore(time.Time{}, m.AfterStep.Contents)
	})
}

func TestReleasedSealedArchiveContinues(t *testing.T) {
	long.Only(t)
	forEachFixture(t, "0.6", "-sealed", func(t *testing.T, fixture string) {
		s, m := unpackSealed(t, fixture)
		s.continueArchive(s.start("Berlin", "a1")[0], m.BeforeStep, m.AfterStep)
	})
}
