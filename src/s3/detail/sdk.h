// Starts and configures the AWS SDK.
#pragma once

#include <aws/core/Aws.h>
#include <aws/core/auth/AWSCredentialsProvider.h>
#include <aws/s3/S3Client.h>

#include <memory>
#include <mutex>

#include "s3/detail/transfer.h"
#include "s3/object_store.h"

namespace queen::s3 {

// The SDK's process-wide state. It does not log and installs no signal handler. Thread-safe.
class Sdk {
 public:
  using Credentials = std::shared_ptr<Aws::Auth::AWSCredentialsProvider>;

  // The first call starts the SDK. It shuts down at exit, unless a client still exists.
  static std::shared_ptr<Sdk> get();
  Sdk();
  ~Sdk();

  // Only the chain starts a thread, uses AWS_* variables, ~/.aws or a metadata service, and may block.
  Credentials credential_chain(const std::string& region);
  // Returns a client with one connection, which makes one attempt per operation. `transfer` must outlive it.
  std::unique_ptr<Aws::S3::S3Client> connect(const ClientSettings& settings, const Credentials& credentials,
                                             Transfer& transfer) const;

 private:
  Aws::SDKOptions options_;
  std::once_flag event_loop_started_;
};

}  // namespace queen::s3
