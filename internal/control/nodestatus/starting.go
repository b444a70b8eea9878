package nodestatus

import (
	"fmt"
	"net/http"
	"strings"
	"unicode"
)

// startingHeader marks the response of a node that cannot serve requests yet.
const startingHeader = "Copycat-Starting"

// startingPrefix begins the body of that response.
const startingPrefix = "it is starting: "

// StartingError says that a node runs, but has not served the request because it is still starting. It matches
// ErrNotRunning, because a caller can do nothing with such a node that it could not do with a stopped one.
type StartingError struct {
	Dir   string
	Stage string // what the node does or waits for, as a clause
}

// Error says what the node waits for.
func (e *StartingError) Error() string {
	return fmt.Sprintf("the node on %s is starting: %s", e.Dir, e.Stage)
}

// Is implements errors.Is.
func (e *StartingError) Is(target error) bool { return target == ErrNotRunning }

// Starting returns the answers of a node that is starting. They fail every request with a StartingError.
func Starting(stage func() string) Answers {
	return Answers{{"/", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(startingHeader, "true")
		http.Error(w, startingPrefix+stage(), http.StatusServiceUnavailable)
	}}}
}

// parseStarting drops control characters, because a stage may quote a peer's error.
func parseStarting(dir, body string) *StartingError {
	words := strings.FieldsFunc(strings.TrimPrefix(body, startingPrefix), unicode.IsControl)
	return &StartingError{Dir: dir, Stage: strings.Join(words, " ")}
}
