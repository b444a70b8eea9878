package procrig

import "github.com/copycat-replication/copycat"

// newCopyCat is replaced in a process whose reads are slowed.
var newCopyCat = copycat.NewCopyCat

// newNode starts a node that uses the named files, if there are any.
func newNode(files copycat.CredentialFiles, cfg *copycat.Config) (copycat.CopyCat, error) {
	if files != (copycat.CredentialFiles{}) {
		if err := cfg.LoadCredentials(files); err != nil {
			return nil, err
		}
	}
	return newCopyCat(cfg)
}
