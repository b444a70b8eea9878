package procrig

import "github.com/copycat-replication/copycat"

// credentialFiles has a name in this package, so that the build of a release can gain this file and need no new import.
type credentialFiles = copycat.CredentialFiles

// newNode starts a node that uses the named files, if there are any.
func newNode(files credentialFiles, cfg *copycat.Config) (copycat.CopyCat, error) {
	if files != (credentialFiles{}) {
		if err := cfg.LoadCredentials(files); err != nil {
			return nil, err
		}
	}
	return copycat.NewCopyCat(cfg)
}
