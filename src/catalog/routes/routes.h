// The handlers of /api/v1/lake (docs/reference/lake.md).
#pragma once

#include "catalog/lake_request.h"

namespace queen::catalog {

// Needs no leader, so that it can show a cluster that has none.
void show_status(LakeRequest request);
void list_windows(LakeRequest request);
void get_columns(LakeRequest request);
// Call it on an admin thread.
void put_columns(LakeRequest request);
void acknowledge_loss(LakeRequest request);

inline http::Response lake_not_configured() {
  return api::error_response("lake_not_configured",
                             "no S3 sink with valid settings mirrors these queues; see GET /api/v1/lake");
}

}  // namespace queen::catalog
