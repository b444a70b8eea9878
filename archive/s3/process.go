package s3

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
)

// credentialProcess is the command line of a credential_process. Unlike the SDK's provider, it runs in an image without
// a shell, ignores the output's Version, and never passes on its stdout or stderr, which may hold a secret.
type credentialProcess string

// replaceProcess returns the provider that the SDK has chosen, or a credentialProcess if it has chosen a process.
func replaceProcess(chosen aws.CredentialsProvider, set settings) aws.CredentialsProvider {
	if !aws.IsCredentialsProvider(chosen, (*processcreds.Provider)(nil)) {
		return chosen
	}
	profile := &set.profile
	for profile.Source != nil {
		profile = profile.Source
	}
	return credentialProcess(profile.CredentialProcess)
}

// Retrieve implements aws.CredentialsProvider.
func (p credentialProcess) Retrieve(ctx context.Context) (none aws.Credentials, _ error) {
	words := strings.Fields(string(p))
	if len(words) == 0 {
		return none, errors.New("credential_process is blank")
	}
	command, err := processcreds.DefaultNewCommandBuilder{Args: []string{string(p)}}.NewCommand(ctx)
	if err != nil {
		return none, err
	}
	if lacksShell := errors.Is(command.Err, exec.ErrNotFound); lacksShell {
		command = exec.CommandContext(ctx, words[0], words[1:]...)
	}
	command.WaitDelay = time.Second
	var output bytes.Buffer
	command.Stdin, command.Stdout, command.Stderr = nil, &output, nil // the SDK has set this program's own stdin and stderr
	if err := command.Run(); err != nil {
		return none, fmt.Errorf("credential_process: %w", err)
	}
	var answer struct {
		AccessKeyID, SecretAccessKey, SessionToken string
		Expiration                                 time.Time
	}
	err = json.Unmarshal(output.Bytes(), &answer)
	keys := aws.Credentials{
		AccessKeyID: answer.AccessKeyID, SecretAccessKey: answer.SecretAccessKey, SessionToken: answer.SessionToken,
		CanExpire: !answer.Expiration.IsZero(), Expires: answer.Expiration,
	}
	if err != nil || !keys.HasKeys() {
		return none, errors.New("credential_process has not printed JSON with AccessKeyId and SecretAccessKey")
	}
	return keys, nil
}
