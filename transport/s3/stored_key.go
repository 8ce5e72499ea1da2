package s3

import (
	"bytes"
	"errors"
	"io/fs"
	"time"

	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials"

	"zodbrepl/internal/sys/durable"
	"zodbrepl/transport/s3/accesskey"
)

const (
	// rereadEvery is how long a request relies on the last reading of the stored key.
	rereadEvery = time.Second
	maxCABundle = 4 << 20
)

// keySource decides what a client takes from the key that is stored for the target, and what from the SDK's sources.
//
// The AWS_* variables come first. They hold for all buckets, however, and may be meant for another one. So if the
// store rejects them, the stored key is used alone. Without an account in them, it replaces ~/.aws and roles.
type keySource struct {
	stored  accesskey.Found
	err     error // why the stored key cannot be read
	read    time.Time
	isAlone bool // the AWS_* variables were rejected
}

// refresh reads the stored key, unless it has just done so, and reports whether it has changed.
func (s *keySource) refresh(at Location) (hasChanged bool) {
	if at.profile != "" || time.Since(s.read) < rereadEvery {
		return false
	}
	found, err := accesskey.Find(at.Name())
	s.err, s.read = err, time.Now()
	if err != nil { // a running process goes on with the key that it has
		return false
	}
	hasChanged = found != s.stored
	s.stored = found
	return hasChanged
}

func (s *keySource) hasKey() bool { return s.stored.ID != "" }

func (s *keySource) ignoresEnvironment() bool { return s.hasKey() && (s.isAlone || s.stored.IsOnly) }

// failure returns the error of a stored key that is needed. That of another user is not: this user may have ~/.aws.
func (s *keySource) failure() error {
	if s.hasKey() || errors.Is(s.err, fs.ErrPermission) || accesskey.IsAccountInEnvironment() {
		return nil
	}
	return s.err
}

// loadOptions returns the options with which the SDK uses the stored key.
func (s *keySource) loadOptions() (options []func(*config.LoadOptions) error, err error) {
	if !s.hasKey() {
		return nil, s.failure()
	}
	k := s.stored
	if s.ignoresEnvironment() || !accesskey.IsAccountInEnvironment() {
		options = append(options, config.WithCredentialsProvider(credentials.NewStaticCredentialsProvider(k.ID,
			k.Secret, "")))
		if !accesskey.IsProfileInEnvironment() { // root's files and the service's must not lead to different stores
			options = append(options, config.WithSharedConfigFiles([]string{}),
				config.WithSharedCredentialsFiles([]string{}))
		}
	}

	env, _ := accesskey.FromEnvironment()
	if k.CABundle != "" && (s.ignoresEnvironment() || env.CABundle == "") {
		certificates, err := durable.ReadFile(k.CABundle, maxCABundle)
		if err != nil {
			return nil, err
		}
		options = append(options, func(o *config.LoadOptions) error {
			o.CustomCABundle = bytes.NewReader(certificates) // each loading consumes it
			return nil
		})
	}
	return options, nil
}

// choose returns an endpoint or a region, given what the SDK has found and what is stored.
func (s *keySource) choose(found, stored string) string {
	if found == "" || s.ignoresEnvironment() {
		return stored
	}
	return found
}

// fallsBack reports whether a failure shows that the AWS_* variables are wrong for this bucket, so that the next
// client uses the stored key alone. A denial after a success is only a right that their account does not have.
func (r *request) fallsBack(c *client, f *failure) bool {
	b := r.bucket
	b.connecting.Lock()
	defer b.connecting.Unlock()
	s := &b.keys
	env, _ := accesskey.FromEnvironment()
	isUnset := env == accesskey.Key{} && !accesskey.IsAccountInEnvironment()
	if !s.hasKey() || c.ignoresEnvironment || isUnset || env == s.stored.Key {
		return false
	}

	isRejected := f.badKeys() || f.expired()
	if b.accepted.Load() {
		stored, _ := accesskey.ParseEndpoint(s.stored.Endpoint)
		isSameStore := b.at.endpoint != "" || c.endpoint == stored
		isRejected = isRejected && isSameStore
	} else {
		isDenied := f.denied() && f.code != skewed && (r.action == mayGet || r.action == mayList)
		isRejected = isRejected || isDenied || f.is("NoSuchBucket", badTLS) || f.wrongRegion() && !c.guessed
	}
	if isRejected && !s.isAlone {
		s.isAlone = true
		b.options.Log.Info("the store rejects the AWS_* variables; using the stored access key", "target", b.String(),
			"err", f)
	}
	return isRejected
}
