package s3

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"zodbrepl/incremental/backend"
)

const mayGetLifecycle = "s3:GetLifecycleConfiguration"

// versioning implements backend.Versioned.
type versioning struct{ *Bucket }

// showsVersions reports whether an answer is that of a bucket with versioning. Some stores without it still give a
// write an id.
func showsVersions(method string, answer http.Header) bool {
	id := answer.Get("X-Amz-Version-Id")
	isOfVersion := method == http.MethodGet || answer.Get("X-Amz-Delete-Marker") == "true"
	return isOfVersion && id != "" && id != "null"
}

// Prefix implements backend.Versioned.
func (v versioning) Prefix() string { return v.at.key("") }

// AskOldVersions implements backend.Versioned.
func (v versioning) AskOldVersions(ctx context.Context) (backend.OldVersions, error) {
	rules, err := call(ctx, v.request(mayGetLifecycle, ""), (*client).GetBucketLifecycleConfiguration,
		&s3.GetBucketLifecycleConfigurationInput{Bucket: &v.at.bucket})
	var answer backend.OldVersions
	switch f := failureIn(err); {
	case err == nil && slices.ContainsFunc(rules.Rules, v.expiresOldVersions):
		return backend.RuleExpires, nil
	case err == nil, f.is("NoSuchLifecycleConfiguration"):
		answer = backend.NoRule
	case f.transient(), f.status == 0:
		return "", err
	case f.denied():
		answer = backend.RulesDenied
	default:
		answer = backend.RulesNotShown
	}

	// Objects keep their ids when versioning is suspended. An account that may not ask has only those to go by.
	state, err := call(ctx, v.request(mayGetVersioning, ""), (*client).GetBucketVersioning,
		&s3.GetBucketVersioningInput{Bucket: &v.at.bucket})
	if err == nil && state.Status != types.BucketVersioningStatusEnabled {
		return backend.VersioningOff, nil
	}
	return answer, nil
}

// expiresOldVersions reports whether a rule removes the data of every removed file. A removed file has only one old
// version, which a rule that spares the newest ones keeps.
func (v versioning) expiresOldVersions(rule types.LifecycleRule) bool {
	expiry := rule.NoncurrentVersionExpiration
	if rule.Status != types.ExpirationStatusEnabled || expiry == nil ||
		aws.ToInt32(expiry.NewerNoncurrentVersions) > 0 {
		return false
	}

	//lint:ignore SA1019 rules in the older form have no filter
	prefix := aws.ToString(rule.Prefix)
	if f := rule.Filter; f != nil {
		if f.Tag != nil || aws.ToInt64(f.ObjectSizeLessThan) > 0 {
			return false
		}
		prefix += aws.ToString(f.Prefix)
		if f.And != nil {
			if len(f.And.Tags) > 0 || aws.ToInt64(f.And.ObjectSizeLessThan) > 0 {
				return false
			}
			prefix += aws.ToString(f.And.Prefix)
		}
	}
	return strings.HasPrefix(v.Prefix(), prefix)
}
