// Boost.PFR enumerates the fields of each struct, so the order of fields, enumerators and variant
// alternatives is the format.
#include "ephemeral/cluster/calls.h"

#include <algorithm>
#include <boost/mp11/algorithm.hpp>
#include <boost/pfr/core.hpp>
#include <boost/pfr/tuple_size.hpp>
#include <exception>
#include <msgpack.hpp>

#include "base/time_units.h"

namespace queen::ephemeral::detail {

// The decoder rejects higher values.
constexpr std::tuple kLastEnumerators{AckOutcome::unknown, CapacityError::node_full, Delivery::no_owner,
                                      QueueCall::Action::count_tenant, Status::failed};

using SharedPayload = std::shared_ptr<const std::string>;

}  // namespace queen::ephemeral::detail

namespace msgpack {
MSGPACK_API_VERSION_NAMESPACE(MSGPACK_DEFAULT_API_NS) {
  namespace adaptor {

  template <class T>
  struct pack<T, std::enable_if_t<std::is_aggregate_v<T>>> {
    template <class Stream>
    packer<Stream>& operator()(packer<Stream>& out, const T& value) const {
      out.pack_array(boost::pfr::tuple_size_v<T>);
      boost::pfr::for_each_field(value, [&out](const auto& field) { out.pack(field); });
      return out;
    }
  };
  template <class T>
  struct convert<T, std::enable_if_t<std::is_aggregate_v<T>>> {
    const msgpack::object& operator()(const msgpack::object& in, T& value) const {
      if (in.type != type::ARRAY || in.via.array.size != boost::pfr::tuple_size_v<T>) throw type_error();
      boost::pfr::for_each_field(value,
                                 [&in](auto& field, std::size_t i) { in.via.array.ptr[i].convert(field); });
      return in;
    }
  };

  template <class T>
  struct pack<T, std::enable_if_t<std::is_enum_v<T>>> {
    template <class Stream>
    packer<Stream>& operator()(packer<Stream>& out, T value) const {
      return out.pack_uint8(static_cast<std::uint8_t>(value));
    }
  };
  template <class T>
  struct convert<T, std::enable_if_t<std::is_enum_v<T>>> {
    const msgpack::object& operator()(const msgpack::object& in, T& value) const {
      value = static_cast<T>(in.as<std::uint8_t>());
      if (value > std::get<T>(queen::ephemeral::detail::kLastEnumerators)) throw type_error();
      return in;
    }
  };

  template <>
  struct convert<queen::ephemeral::detail::SharedPayload> {
    const msgpack::object& operator()(const msgpack::object& in,
                                      queen::ephemeral::detail::SharedPayload& value) const {
      value = std::make_shared<const std::string>(in.as<std::string>());
      return in;
    }
  };

  }  // namespace adaptor
}
}  // namespace msgpack

namespace queen::ephemeral {
namespace {

constexpr std::uint8_t kVersion = 3;
constexpr std::size_t kDepthMax = 12;
// Bounds that keep arithmetic on times from overflowing.
constexpr std::int64_t kWaitUsMax = kHourUs, kAgeUsMax = INT64_MAX / 4;

struct StringStream {
  Bytes bytes;
  void write(const char* data, std::size_t size) { bytes.append(data, size); }
};

template <class... Values>
Bytes pack_values(const Values&... values) {
  StringStream stream;
  msgpack::packer<StringStream> out(stream);
  out.pack_array(1 + sizeof...(values)).pack(kVersion);
  (out.pack(values), ...);
  return std::move(stream.bytes);
}

// Calls `read` with the `count` values that follow the version. Returns false if anything is malformed.
template <class Read>
bool unpack_values(BytesView bytes, std::size_t count, const Read& read) {
  try {
    const msgpack::unpack_limit limit(bytes.size(), 0, bytes.size(), 0, 0, kDepthMax);
    const auto borrow = [](msgpack::type::object_type, std::size_t, void*) { return true; };
    std::size_t parsed = 0;
    const auto handle = msgpack::unpack(bytes.data(), bytes.size(), parsed, borrow, nullptr, limit);
    if (parsed != bytes.size() || handle->type != msgpack::type::ARRAY) return false;
    const msgpack::object_array& array = handle->via.array;
    if (array.size != 1 + count || array.ptr[0].as<std::uint8_t>() != kVersion) return false;
    read(array.ptr + 1);
    return true;
  } catch (const std::exception&) {
    return false;
  }
}

bool is_valid(const PartitionData& data) {
  const auto valid_message = [](const auto& one) { return one.age_us >= 0 && one.age_us <= kAgeUsMax; };
  const auto valid_group = [&data](const PartitionData::Group& group) {
    return group.next <= data.messages.size() &&
           std::ranges::all_of(group.unsettled,
                               [&group](const auto& one) { return one.position < group.next; });
  };
  return std::ranges::all_of(data.messages, valid_message) && std::ranges::all_of(data.groups, valid_group);
}

bool is_valid(const Call& call) {
  if (const auto* pop = std::get_if<PopCall>(&call)) {
    const auto in_range = [](std::int64_t us) { return us >= 0 && us <= kWaitUsMax; };
    return pop->request.batch > 0 && in_range(pop->request.wait_until_us.value_or(0)) &&
           in_range(pop->request.window_limit_us.value_or(0));
  }
  const auto* adopt = std::get_if<AdoptCall>(&call);
  return adopt == nullptr ||
         std::ranges::all_of(adopt->partitions, [](const auto& one) { return is_valid(one); });
}

}  // namespace

CallResult result_of(const tl::expected<std::size_t, CapacityError>& pushed) {
  if (!pushed) return {Delivery::done, pushed.error()};
  return {Delivery::done, std::nullopt, *pushed};
}

CallResult result_of(PopResult popped) {
  if (!popped) return {Delivery::done, popped.error()};
  return {Delivery::done, std::nullopt, 0, *std::move(popped)};
}

CallResult execute_ack(Engine& engine, const AckCall& call) {
  std::vector<Ack> acks;
  acks.reserve(call.acks.size());
  for (const AckCall::Item& item : call.acks) acks.push_back({item.id, item.status});
  return {Delivery::done, std::nullopt, 0, {}, engine.ack(call.name, call.group, acks)};
}

CallResult execute_queue_call(Engine& engine, const QueueCall& call) {
  CallResult result;
  switch (call.action) {
    case QueueCall::Action::reset:
      result.count = engine.reset(call.name);
      break;
    case QueueCall::Action::remove:
      result.count = engine.remove(call.name) ? 1 : 0;
      break;
    case QueueCall::Action::reload_declaration:
      engine.reload_declaration(call.name);
      break;
    case QueueCall::Action::remove_tenant:
      for (const QueueView& view : engine.queues(call.name.tenant))
        result.count += engine.remove({call.name.tenant, view.queue}) ? 1 : 0;
      break;
    case QueueCall::Action::count_tenant:
      result.count = engine.queues(call.name.tenant).size();
      break;
  }
  return result;
}

Bytes encode_call(const Presence& sender, const Call& call) {
  return std::visit([&](const auto& body) { return pack_values(sender, call.index(), body); }, call);
}

Bytes encode_result(const Presence& sender, const CallResult& result) {
  return pack_values(sender, result);
}

std::optional<Envelope<Call>> decode_call(BytesView bytes) {
  Envelope<Call> out;
  const bool decoded = unpack_values(bytes, 3, [&out](const msgpack::object* values) {
    values[0].convert(out.sender);
    const auto kind = values[1].as<std::size_t>();
    if (kind >= std::variant_size_v<Call>) throw msgpack::type_error();
    boost::mp11::mp_with_index<std::variant_size_v<Call>>(
        kind, [&](auto index) { values[2].convert(out.body.emplace<index>()); });
  });
  if (!decoded || !is_valid(out.body)) return std::nullopt;
  return out;
}

std::optional<Envelope<CallResult>> decode_result(BytesView bytes) {
  Envelope<CallResult> out;
  const bool decoded = unpack_values(bytes, 2, [&out](const msgpack::object* values) {
    values[0].convert(out.sender);
    values[1].convert(out.body);
  });
  if (!decoded) return std::nullopt;
  return out;
}

}  // namespace queen::ephemeral
