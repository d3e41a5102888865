// Where the AWS tools of this user would send a request for S3.
#pragma once

#include <string>

namespace queen::s3 {

// Each is empty if it is not configured.
struct AwsDefaults {
  std::string region;    // AWS_REGION, AWS_DEFAULT_REGION or the profile's
  std::string endpoint;  // AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL or the profile's; unchecked
};

// Reads the environment and the profile that it selects. Makes no request and starts no thread.
AwsDefaults aws_defaults();

// Returns the URL of AWS's own S3 in `region`.
std::string aws_endpoint(const std::string& region);

}  // namespace queen::s3
