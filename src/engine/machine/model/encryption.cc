#include "machine/model/encryption.h"

#include "machine/model/row_lookup.h"
#include "machine/model/system_namespaces.h"

namespace queen::machine {

bool is_encrypted(const store::View& view, std::string_view tenant, std::string_view queue) {
  if (const store::QueueRow* row = detail::queue_row(view, tenant, queue)) return row->encryption_enabled;
  return store::kKv.contains(view, {tenant, kEncryptedNamespace, queue});
}

}  // namespace queen::machine
