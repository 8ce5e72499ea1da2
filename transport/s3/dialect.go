package s3

import (
	"context"
	"errors"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

// withoutExtras removes, before a request is signed, what the SDK adds and no store needs. Google refuses x-id, and
// rewrites Accept-Encoding before it checks the signature; wire sends that header unsigned.
func withoutExtras(stack *middleware.Stack) error {
	strip := func(ctx context.Context, in middleware.FinalizeInput, next middleware.FinalizeHandler) (
		middleware.FinalizeOutput, middleware.Metadata, error) {
		if r, ok := in.Request.(*smithyhttp.Request); ok {
			for _, name := range []string{"Accept-Encoding", "Amz-Sdk-Invocation-Id", "Amz-Sdk-Request"} {
				r.Header.Del(name)
			}
			query := r.URL.Query()
			query.Del("x-id")
			r.URL.RawQuery = query.Encode()
		}
		return next.HandleFinalize(ctx, in)
	}
	return stack.Finalize.Insert(middleware.FinalizeMiddlewareFunc("WithoutExtras", strip), "Signing",
		middleware.Before)
}

// withMD5 gives a request that needs a checksum the one that all stores know, in place of the SDK's CRC32.
func withMD5(o *s3.Options) {
	o.APIOptions = append(o.APIOptions, smithyhttp.AddContentChecksumMiddleware, func(stack *middleware.Stack) error {
		_, err := stack.Initialize.Remove("AWSChecksum:SetupInputContext")
		return err
	})
}

// sse is the value of sse= in a URL: a kind of server-side encryption, or the ARN of a KMS key. It is not guessed
// after a denial, since the header overrides the bucket's default, which may be stronger.
type sse string

func parseSSE(value string) (sse, error) {
	for _, kind := range []sse{"AES256", "aws:kms", "aws:kms:dsse"} {
		if strings.EqualFold(value, string(kind)) {
			return kind, nil
		}
	}
	if !strings.HasPrefix(value, "arn:") || !isPrintable(value) {
		return "", errors.New("sse must be AES256, aws:kms, aws:kms:dsse, or the ARN of a KMS key")
	}
	return sse(value), nil
}

func (s sse) headers() (kind types.ServerSideEncryption, key *string) {
	if strings.HasPrefix(string(s), "arn:") {
		return types.ServerSideEncryptionAwsKms, new(string(s))
	}
	return types.ServerSideEncryption(s), nil
}

func (s sse) usesKMS() bool { return s != "" && s != "AES256" }
