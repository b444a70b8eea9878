package s3

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"strings"

	"github.com/copycat-replication/copycat"
)

// The errors of a store that is set up wrongly. Retrying does not help.
var (
	// ErrCredentials reports that no usable credentials are set up, or that the server refuses them or the operation.
	// It matches [fs.ErrPermission]. A credentials agent that does not answer and a wrong clock give other errors.
	ErrCredentials = fmt.Errorf("%w: the S3 credentials are missing or refused", fs.ErrPermission)
	// ErrNoBucket reports that the bucket does not exist, or is in another region. It matches [copycat.ErrConfig].
	ErrNoBucket = fmt.Errorf("%w: no such S3 bucket", copycat.ErrConfig)
)

// notRefusals explains the codes that come with status 403, although the credentials are in order.
var notRefusals = map[string]string{
	"InvalidObjectState":   "the object is in cold storage: restore it there, and remove the lifecycle rule that has moved it",
	"RequestTimeTooSkewed": "this machine's clock differs too much from the server's",
	"RequestExpired":       "this machine's clock differs too much from the server's",
	"QuotaExceeded":        "the bucket is full",
	"SlowDown":             "the server is overloaded",
}

// explain names the operation, and turns a server's answer into one of the documented errors.
func (s *store) explain(op, name string, err error) error {
	if err == nil {
		return nil
	}
	if answer, ok := errors.AsType[errorResponse](err); ok {
		err = s.interpret(op, answer)
	} else if ofNetwork, ok := errors.AsType[*url.Error](err); ok {
		err = ofNetwork                       // without the SDK's account of its attempts
		if errors.Is(err, fs.ErrPermission) { // a firewall's EPERM is no refusal by the server
			err = errors.New(err.Error())
		}
	}
	return fmt.Errorf("%s %s/%s: %w", op, s, name, err)
}

// rejectsKeys reports whether the server does not accept the keys of a request, whatever it asks for.
func rejectsKeys(err error) bool {
	switch responseOf(err).Code {
	case "ExpiredToken", "TokenRefreshRequired", "InvalidToken", "InvalidAccessKeyId", "SignatureDoesNotMatch":
		return true
	}
	return false
}

func (s *store) interpret(op string, answer errorResponse) error {
	code, status := answer.Code, answer.status
	said := fmt.Sprintf("the server answers %.300q", s.keys.redact(answer.Error()))
	expired := code == "ExpiredToken" || code == "TokenRefreshRequired"
	switch {
	case code == "NoSuchBucket", code == "NoSuchKey" && op == "list":
		return fmt.Errorf("%w: create the bucket %q, or correct its name or the endpoint", ErrNoBucket, s.bucket)
	case code == "NoSuchKey" && op != "create":
		return fs.ErrNotExist
	case status == http.StatusPreconditionFailed:
		return fs.ErrExist
	case notRefusals[code] != "":
		return fmt.Errorf("%s; %s", notRefusals[code], said)
	case expired && !s.sources.areFixed():
		return fmt.Errorf("the keys have expired, and will be fetched again; %s", said)
	case answer.isWrongRegion() && status != http.StatusTemporaryRedirect:
		return fmt.Errorf("%w in this region: %s", ErrNoBucket, said)
	case status == http.StatusForbidden || status == http.StatusUnauthorized || strings.HasSuffix(code, "Token"):
		// Until an agent has written its file, the SDK signs with the machine's role, which may have no access.
		if awaited := readSettings().awaitedFile(); awaited != "" && !s.sources.areFixed() {
			return fmt.Errorf("%s, and %s", awaited, said)
		}
		return fmt.Errorf("%w: %s", ErrCredentials, said)
	case status == http.StatusNotImplemented && op == "create":
		return fmt.Errorf("%w: the archive needs conditional writes (If-None-Match), and %s", copycat.ErrConfig, said)
	}
	return errors.New(said)
}
