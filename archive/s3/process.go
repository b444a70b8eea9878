package s3

import (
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
// a shell, ignores the output's Version, and never quotes the output, which may hold a secret.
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
	command, err := processcreds.DefaultNewCommandBuilder{Args: []string{string(p)}}.NewCommand(ctx)
	if err != nil {
		return none, err
	}
	if lacksShell := errors.Is(command.Err, exec.ErrNotFound); lacksShell {
		program, arguments, _ := strings.Cut(string(p), " ")
		command = exec.CommandContext(ctx, program, strings.Fields(arguments)...)
	}
	command.WaitDelay = time.Second
	output, err := command.Output()
	if err != nil {
		return none, fmt.Errorf("credential_process: %w", err)
	}
	var answer struct {
		AccessKeyID, SecretAccessKey, SessionToken string
		Expiration                                 time.Time
	}
	err = json.Unmarshal(output, &answer)
	keys := aws.Credentials{
		AccessKeyID: answer.AccessKeyID, SecretAccessKey: answer.SecretAccessKey, SessionToken: answer.SessionToken,
		CanExpire: !answer.Expiration.IsZero(), Expires: answer.Expiration,
	}
	if err != nil || !keys.HasKeys() {
		return none, errors.New("credential_process has not printed JSON with AccessKeyId and SecretAccessKey")
	}
	return keys, nil
}
