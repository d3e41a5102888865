// A list of grants that is accepted must read back the same from the JSON that is stored for it.
#include "auth/grants.h"
#include "base/invariant.h"
#include "wire/json.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  using namespace queen::auth;
  const auto grants = Grants::parse({reinterpret_cast<const char*>(data), size});
  if (!grants) return 0;
  const auto again = Grants::parse(queen::wire::to_json((*grants)->list()));
  INVARIANT(again && (*again)->list() == (*grants)->list(), "stored grants do not read back");
  const Rights rights{{*grants}, nullptr, "dev-1"};
  for (const Grant& grant : (*grants)->list()) Decision(rights).require(grant.ops[0], *grant.resource());
  return 0;
}
