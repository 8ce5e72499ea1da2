package s3

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
	"zodbrepl/transport/s3/accesskey"
)

// The permissions, as a policy names them.
const (
	mayGet         = "s3:GetObject"
	mayPut         = "s3:PutObject"
	mayList        = "s3:ListBucket"
	mayDelete      = "s3:DeleteObject"
	mayListUploads = "s3:ListBucketMultipartUploads"
	mayListParts   = "s3:ListMultipartUploadParts"
	mayAbort       = "s3:AbortMultipartUpload"
)

// Codes of failures. The last two are ours.
const (
	noSuchKey     = "NoSuchKey"
	skewed        = "RequestTimeTooSkewed"
	noCredentials = "no credentials"
	badTLS        = "bad TLS"
)

const (
	unchanged       = "the increments in the bucket are unchanged"
	giveCredentials = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or select a profile of ~/.aws/credentials " +
		"with profile=NAME in the URL"
)

// failure is a failed request. It does not wrap the SDK's error, whose causes (io.EOF, fs.ErrNotExist) callers would
// take for facts about a file.
type failure struct {
	status int // 0 without an answer
	code   string
	text   string // safe to print
	region string // of the bucket, if the request was for another one
	stall  stalled
}

func (f *failure) Error() string { return f.text }

func newFailure(err error, keys aws.Credentials, region string) *failure {
	f := &failure{text: err.Error()}
	errors.As(err, &f.stall)
	if sending, ok := errors.AsType[*smithyhttp.RequestSendError](err); ok {
		f.text = sending.Err.Error()
	}
	if answer, ok := errors.AsType[*smithyhttp.ResponseError](err); ok {
		f.status = answer.HTTPStatusCode()
		actual := answer.Response.Header.Get("X-Amz-Bucket-Region")
		if isWord(actual) && actual != region && f.status > 300 && f.status <= http.StatusBadRequest {
			f.region = actual
		}
	}
	if api, ok := errors.AsType[smithy.APIError](err); ok {
		f.code = api.ErrorCode()
		f.text = strings.TrimSuffix(fmt.Sprintf("%d %s: %s", f.status, f.code, api.ErrorMessage()), ": ")
	}
	if errors.As(err, new(*tls.CertificateVerificationError)) || errors.As(err, new(tls.RecordHeaderError)) {
		f.code = badTLS
	}
	for _, secret := range []string{keys.SessionToken, keys.SecretAccessKey} {
		if secret != "" {
			f.text = strings.ReplaceAll(f.text, secret, "***")
		}
	}
	f.text = plain.Line(f.text[:min(len(f.text), 600)])
	return f
}

// failureIn returns the failure in an error, or a zero one.
func failureIn(err error) *failure {
	f := new(failure)
	errors.As(err, &f)
	return f
}

func (f *failure) is(codes ...string) bool { return slices.Contains(codes, f.code) }
func (f *failure) denied() bool {
	return f.status == http.StatusForbidden || f.status == http.StatusUnauthorized
}
func (f *failure) expired() bool    { return f.is("ExpiredToken", "TokenRefreshRequired") }
func (f *failure) lostUpload() bool { return f.is("NoSuchUpload", "InvalidPart") }

func (f *failure) badKeys() bool {
	return f.is("InvalidAccessKeyId", "SignatureDoesNotMatch", "InvalidToken", "InvalidTokenId")
}

func (f *failure) wrongRegion() bool {
	return f.region != "" || f.is("PermanentRedirect", "IllegalLocationConstraintException", "InvalidRegion") ||
		f.is("AuthorizationHeaderMalformed") && f.mentions("region", "scope")
}

func (f *failure) mentions(words ...string) bool {
	text := strings.ToLower(f.text)
	return slices.ContainsFunc(words, func(word string) bool { return strings.Contains(text, word) })
}

// aboutSSE reports whether server-side encryption is the cause. The stores have no common code for that.
func (f *failure) aboutSSE() bool {
	return f.status >= 400 && !f.transient() && (strings.HasPrefix(f.code, "KMS") ||
		f.mentions(" kms", "sse-kms", "server side encryption",
			"server-side encryption", "server-side-encryption"))
}

// transient reports whether the same request may succeed later. It may also have been carried out.
func (f *failure) transient() bool {
	switch f.status {
	case http.StatusNotImplemented, http.StatusInsufficientStorage:
		return false
	case http.StatusRequestTimeout, http.StatusTooManyRequests:
		return true
	}
	return f.status < 300 && f.code == "" || f.status >= 500 || f.is("InternalError", "SlowDown", "RequestTimeout",
		"OperationAborted", "ConditionalRequestConflict", "IncompleteBody", "BadDigest")
}

// explain returns the error that an operator reads.
func (r *request) explain(f *failure) error {
	b, path := r.bucket, r.bucket.String()
	if r.name != "" {
		path = backend.PathOf(b, r.name)
	}
	var e *fault.Error
	switch {
	case f.is(noCredentials):
		e = fault.New(nil, "no credentials for %s", b).Remedy(giveCredentials)
		if _, err := accesskey.Find(b.at.Name()); errors.Is(err, fs.ErrPermission) && b.at.profile == "" {
			e = e.Remedy("to use a stored access key, run zodbrepl as root or as the database's user (%s)\n"+
				"otherwise "+giveCredentials, err)
		}
	case f.is(badTLS):
		e = fault.New(nil, "no secure connection to %s", b).
			Remedy("for a private certificate authority, set AWS_CA_BUNDLE to its certificate\n" +
				"for a store without TLS, begin the endpoint with http://")
	case f.is("NoSuchBucket"):
		e = fault.New(fault.Absent, "%s: the bucket %q does not exist", b, b.at.bucket).
			Remedy("check the name of the bucket and the endpoint\nif the bucket is new, create it first")
	case f.region != "":
		e = fault.New(nil, "%s: the bucket is in the region %s", b, f.region).
			Remedy("set region=%s in the URL", f.region)
	case f.wrongRegion():
		e = fault.New(nil, "%s: the region is wrong", b).Remedy("set region=NAME in the URL to that of the bucket")
	case f.is(skewed):
		e = fault.New(nil, "the clock of this host differs too much from that of %s", b).
			Remedy("synchronize the clocks, for example with NTP")
	case f.expired():
		e = fault.New(nil, "the credentials for %s have expired", b).
			Remedy("renew the credentials; those of a role or a credential_process are renewed automatically")
	case f.badKeys():
		e = fault.New(nil, "%s does not accept the credentials", b).
			Remedy("check the access key, the secret key and the endpoint")
	case f.is("InvalidObjectState"):
		e = fault.New(backend.ErrFrozen, "%s is in a storage class that needs a restore", path).
			Remedy("restore the objects with the tools of the store, and remove the lifecycle rule that moved them")
	case f.status == http.StatusInsufficientStorage || strings.Contains(f.code, "QuotaExceeded"):
		e = fault.New(nil, "target %s is full", b).
			Remedy("free some space in the store, or raise the quota%s", fault.OrPrune(b))
	case f.lostUpload():
		e = fault.New(backend.ErrSendAgain,
			"the upload of %s was aborted or changed by another host, or by a lifecycle rule", path).
			Remedy("run the command again")
	case f.aboutSSE() && f.denied():
		e = fault.New(fs.ErrPermission, "%s: the server-side encryption is denied", path).
			Remedy("allow the account kms:GenerateDataKey and kms:Decrypt on the KMS key, and check sse= in the URL")
	case f.aboutSSE():
		e = fault.New(nil, "%s: the server-side encryption of the store has failed", path).
			Remedy("check sse= in the URL, and that the store has that kind of encryption and its key")
	case f.denied():
		e = r.denied(path)
	case f.transient():
		e = fault.New(fault.Unreachable, "%s cannot be reached", b).
			Remedy("check the endpoint, the connection and the status of the store")
	default:
		e = fault.New(nil, "%s: the store refused a request (%s)", path, r.action).
			Remedy("check the options of the URL, and that the endpoint is the S3 API of the store")
	}
	return e.Because(f).Keeping(unchanged)
}

func (r *request) denied(path string) *fault.Error {
	verb, need := "written", r.action
	if strings.HasPrefix(r.action, "s3:Get") || strings.HasPrefix(r.action, "s3:List") {
		verb = "read"
	}
	if r.action == mayGet { // without the right to list, AWS denies the reading of a missing key
		need += " and " + mayList
	}
	if r.action == mayPut && r.bucket.at.lock != 0 {
		need += " and " + mayPutRetention
	}
	var orSSE fault.Step
	if r.action == mayPut { // the answer does not say which condition of a policy has failed
		orSSE = fault.Text("\nif the bucket demands server-side encryption, set sse= in the URL to AES256, aws:kms, " +
			"or the ARN of its key")
	}
	return fault.New(fs.ErrPermission, "%s cannot be %s: %s is denied", path, verb, r.action).
		Remedy("check the bucket and the prefix, and allow the account %s there%s", need, orSSE)
}
