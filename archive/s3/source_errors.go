package s3

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/ssocreds"
	"github.com/aws/smithy-go"

	"github.com/copycat-replication/copycat/internal/text/usertext"
)

// maxSourceError bounds the text of an error, which may quote a server's answer.
const maxSourceError = 700

// refusalCodes are those by which STS and the SSO portal say that the caller will not get the role.
var refusalCodes = []string{
	"AccessDenied", "IDPRejectedClaim", "InvalidClientTokenId", "RegionDisabledException", "SignatureDoesNotMatch", "ValidationError",
	"UnauthorizedException", "ForbiddenException",
}

// refusal is an error of a source that a retry would only repeat. All others may pass.
type refusal struct{ error }

// judgeSourceError marks those errors of the SDK that are refusals. No failure of an agent is one, because the agent may
// start, or learn of the role, later than this process.
func judgeSourceError(err error) error {
	if _, ok := errors.AsType[*ssocreds.InvalidTokenError](err); ok {
		return refusal{fmt.Errorf("%w; run aws sso login", err)}
	}
	if _, ok := errors.AsType[*processcreds.ProviderError](err); ok { // its text may quote the process's output, with a secret
		return errors.New("credential_process has failed, or has not printed JSON with Version 1, AccessKeyId and SecretAccessKey; it needs sh")
	}
	operation, ok := errors.AsType[*smithy.OperationError](err)
	if !ok || (operation.ServiceID != "STS" && operation.ServiceID != "SSO") {
		return err
	}
	answer, ok := errors.AsType[smithy.APIError](operation)
	if !ok {
		return err
	}
	// STS has no code of its own for a wrong clock.
	message := answer.ErrorMessage()
	skewed := strings.Contains(message, "Signature expired") || strings.Contains(message, "Signature not yet current")
	if slices.Contains(refusalCodes, answer.ErrorCode()) && !skewed {
		return refusal{operation}
	}
	return operation
}

// explainLoad adds the remedy to the SDK's objection to the settings.
func explainLoad(set settings, err error) error {
	lacksRole := set.env.WebIdentityTokenFilePath != "" && set.env.RoleARN == ""
	if lacksRole && set.endpoint("STS") == "" {
		return refusal{errors.New("AWS_WEB_IDENTITY_TOKEN_FILE is set without a role: set AWS_ROLE_ARN, or unset that variable")}
	}
	return refusal{fmt.Errorf("correct the AWS settings, with the profile %q: %w", set.profileName(), err)}
}

// explainSource turns a failed fetch into a documented error. It wraps no cause, because a token file that is missing
// must not pass for a missing object.
func explainSource(set settings, err error) error {
	text := usertext.Shorten(redact(err.Error(), set.secrets()...), maxSourceError)
	text = strings.Join(strings.FieldsFunc(text, unicode.IsControl), " ")
	if awaited := set.awaitedFile(); awaited != "" {
		return fmt.Errorf("the S3 credentials are not available: %s, and %s", awaited, text)
	}
	if _, final := errors.AsType[refusal](err); final {
		return fmt.Errorf("%w: %s", ErrCredentials, text)
	}
	return errors.New("the S3 credentials are not available: " + text)
}
