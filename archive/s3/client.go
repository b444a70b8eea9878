package s3

import (
	"cmp"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/ratelimit"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go/middleware"
)

// maxErrorBody bounds what is read of an error response. The SDK would read all of it.
const maxErrorBody = 64 << 10

var (
	// 409 means that another write of the name is in flight, and may still fail. 499 is nginx's, and 520 Cloudflare's.
	retriedStatuses = []int{408, 409, 429, 499, 500, 502, 503, 504, 520}
	retriedCodes    = []string{"RequestTimeout", "InternalError", "SlowDown", "Throttling", "ThrottlingException", "RequestLimitExceeded"}
	// impliedCodes stand in for the code of an answer that is not in S3's format.
	impliedCodes = map[int]string{http.StatusForbidden: "AccessDenied", http.StatusNotFound: "NoSuchKey"}
)

// clientOptions turns off those defaults of the SDK that compatible servers refuse, or that break the bounds of a call.
func clientOptions(transport http.RoundTripper) s3.Options {
	return s3.Options{
		HTTPClient:                   httpClient{transport},
		RequestChecksumCalculation:   aws.RequestChecksumCalculationWhenRequired,
		ResponseChecksumValidation:   aws.ResponseChecksumValidationWhenRequired,
		ContinueHeaderThresholdBytes: -1,
		DisableClockSkewCorrection:   true, // a wrong clock also misdates the archive, so it is reported
		APIOptions:                   []func(*middleware.Stack) error{signPortably},
		Retryer: retry.NewStandard(func(o *retry.StandardOptions) {
			o.MaxAttempts, o.BaseDelay, o.MaxBackoff = attempts, 200*time.Millisecond, time.Second
			o.RateLimiter = ratelimit.None
			o.Retryables = []retry.IsErrorRetryable{retry.NoRetryCanceledError{}, retry.IsErrorRetryableFunc(isRetryable)}
		}),
	}
}

// signPortably signs the body also under TLS, which a bucket's policy may demand. It keeps Accept-Encoding out of
// the signature, because proxies rewrite that header.
func signPortably(stack *middleware.Stack) error {
	hash := &v4.ComputePayloadSHA256{}
	_, swapErr := stack.Finalize.Swap(hash.ID(), hash)
	_, removeErr := stack.Finalize.Remove("DisableAcceptEncodingGzip")
	return errors.Join(swapErr, removeErr)
}

func isRetryable(err error) aws.Ternary {
	_, ofNetwork := errors.AsType[*url.Error](err)
	refused := responseOf(err)
	return aws.BoolTernary(ofNetwork || slices.Contains(retriedStatuses, refused.status) || slices.Contains(retriedCodes, refused.Code))
}

// httpClient follows no redirect, and returns an errorResponse for any status but success. The SDK's own errors lack
// the region that the server names.
type httpClient struct{ transport http.RoundTripper }

// Do implements s3.HTTPClient.
func (c httpClient) Do(request *http.Request) (*http.Response, error) {
	response, err := c.transport.RoundTrip(request)
	if err != nil {
		return nil, &url.Error{Op: request.Method, URL: request.URL.String(), Err: err}
	}
	if response.StatusCode < http.StatusMultipleChoices {
		return response, nil
	}
	defer func() { _ = response.Body.Close() }() // it was only read
	body, err := io.ReadAll(io.LimitReader(response.Body, maxErrorBody))
	if err != nil {
		return nil, &url.Error{Op: request.Method, URL: request.URL.String(), Err: err}
	}
	refused := errorResponse{status: response.StatusCode}
	if xml.Unmarshal(body, &refused) != nil { // a proxy's page, or no body
		refused.Code, refused.Message = impliedCodes[refused.status], string(body)
	}
	refused.Region = cmp.Or(strings.TrimSpace(refused.Region), response.Header.Get("X-Amz-Bucket-Region"))
	return nil, refused
}

// errorResponse is a server's answer to a request that has failed.
type errorResponse struct {
	XMLName               struct{} `xml:"Error"`
	Code, Message, Region string
	status                int
}

// responseOf returns the server's answer in err, or the zero value.
func responseOf(err error) errorResponse {
	response, _ := errors.AsType[errorResponse](err)
	return response
}

func (r errorResponse) Error() string {
	status := fmt.Sprintf("%d %s", r.status, http.StatusText(r.status))
	if r.Code == "" && r.Message == "" {
		return status
	}
	return cmp.Or(r.Code, status) + ": " + cmp.Or(r.Message, status)
}

// isWrongRegion reports whether the answer says that the bucket is in another region.
func (r errorResponse) isWrongRegion() bool {
	switch r.Code {
	case "AuthorizationHeaderMalformed", "InvalidRegion", "InvalidRegionName", "IllegalLocationConstraintException":
		return true
	}
	return r.status == http.StatusMovedPermanently || r.status == http.StatusTemporaryRedirect
}
