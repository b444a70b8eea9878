package subscription

// noteHandedOver publishes how far the subscriber is. No changes may be ready.
func (d *deliverer) noteHandedOver() {
	if d.cursor.State == nil || d.rendezvous != nil {
		return
	}
	commits := d.cursor.State.Commits
	if m := d.delivery.machine; m != nil {
		commits -= uint64(len(m.batch.changes))
	}
	d.delivery.handedOver.Store(commits)
}

// Backlog returns how many of a replica's commits the subscriber has yet to apply or receive. A batch counts until
// all of it is done.
func (s *Subscription) Backlog(commits uint64) uint64 {
	handedOver := s.delivery.handedOver.Load()
	done := handedOver - min(uint64(len(s.delivery.commits.ch)), handedOver)
	return commits - min(done, commits)
}
