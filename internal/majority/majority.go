// Package majority decides how many voters, and which, are a majority. A set without voters has none.
package majority

// Of returns the size of the smallest majority of so many voters.
func Of(voters int) int { return voters/2 + 1 }

// Is reports whether so many votes are a majority of the voters.
func Is(votes, voters int) bool { return votes >= Of(voters) }

// Among reports whether a majority of the voters counts.
func Among[Voter any](voters []Voter, counts func(Voter) bool) bool {
	votes := 0
	for _, voter := range voters {
		if counts(voter) {
			votes++
		}
	}
	return Is(votes, len(voters))
}

// Joint reports whether a majority of the incoming voters counts, and also one of the outgoing voters if there are any.
func Joint[Replica comparable, Node any](incoming, outgoing map[Replica]Node, counts func(Replica, Node) bool) bool {
	votes := 0
	for replica, node := range incoming {
		if counts(replica, node) {
			votes++
		}
	}
	return Is(votes, len(incoming)) && (len(outgoing) == 0 || Joint(outgoing, nil, counts))
}
