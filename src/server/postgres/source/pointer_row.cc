#include "postgres/source/pointer_row.h"

#include <algorithm>

#include "base/text.h"
#include "broker/pipeline/key_activation.h"
#include "crypto/payload_cipher.h"
#include "postgres/model/keys.h"
#include "request/topic_placement.h"
#include "wire/json.h"

namespace queen::postgres {
namespace {

constexpr std::string_view kSealedPrefix = "sealed:";
// Where guarded() puts the change of the pointer.
constexpr std::size_t kPointerOp = 1;

RequestError taken_over() {
  return {ErrorCode::conflict, "the connector has been changed, or another node has taken it over"};
}

std::uint64_t version_after(const machine::KvOutcome& outcome) {
  const auto& row = outcome.ops.at(kPointerOp).row;
  return row ? row->version : 0;
}

crypto::Binding key_binding(const Context& context) {
  return {.purpose = crypto::Purpose::connector_secret, .tenant = context.tenant};
}

}  // namespace

ConnectorError broker_error(const RequestError& error) {
  return {Code::broker, error.error.empty() ? std::string(name_of(error.code)) : error.error};
}

bool is_upgraded(const Context& context) {
  return context.broker.queries().state().upgrade_complete();
}

machine::KvCommand PointerRow::guarded(machine::KvOp change, std::vector<machine::KvOp> others) const {
  machine::KvOp document = connector_op(machine::KvKind::check, document_key(context_.name));
  document.expect = context_.document_version;
  document.required = true;

  change.expect = version_;
  change.required = true;

  machine::KvCommand command{.ops = {std::move(document), std::move(change)}, .by_broker = true};
  std::ranges::move(others, std::back_inserter(command.ops));
  return command;
}

machine::KvOp PointerRow::put(Pointer pointer) const {
  pointer.node = context_.node.value;
  machine::KvOp op = connector_op(machine::KvKind::put, pointer_key(context_.name));
  op.value = encode_pointer(pointer);
  return op;
}

Task<Done> PointerRow::run(machine::KvCommand command) {
  const auto outcome = co_await context_.submit(context_.command(std::move(command)));
  if (!outcome) co_return broker_error(outcome.error());

  const auto* kv = std::get_if<machine::KvOutcome>(&outcome->body);
  if (kv == nullptr || kv->failed_index) co_return broker_error(taken_over());
  version_ = version_after(*kv);
  co_return {};
}

Task<ConnectorResult<std::optional<Pointer>>> PointerRow::read() {
  machine::KvCommand get{.ops = {connector_op(machine::KvKind::get, pointer_key(context_.name))},
                         .by_broker = true};
  const auto outcome = co_await context_.submit(context_.command(std::move(get)));
  if (!outcome) co_return broker_error(outcome.error());

  const auto* kv = std::get_if<machine::KvOutcome>(&outcome->body);
  if (kv == nullptr || kv->ops.empty()) co_return broker_error(taken_over());
  const auto& row = kv->ops.front().row;
  version_ = row ? row->version : 0;
  if (!row) co_return std::optional<Pointer>();

  auto pointer = decode_pointer(row->value);
  if (!pointer) co_return ConnectorError{Code::broker, pointer.error().what};
  co_return std::optional(*std::move(pointer));
}

Task<ConnectorResult<std::optional<Pointer>>> PointerRow::take_over() {
  auto pointer = co_await read();
  if (!pointer) co_return pointer;

  // Without a pointer there is no earlier session to stop, but the document may already be outdated.
  auto taking = *pointer ? write(**pointer) : check_is_current();
  if (auto done = co_await std::move(taking); !done) co_return done.error();
  co_return pointer;
}

Task<Done> PointerRow::check_is_current() {
  return run(guarded(connector_op(machine::KvKind::check, pointer_key(context_.name)), {}));
}

Task<Done> PointerRow::write(Pointer pointer, std::vector<machine::KvOp> others) {
  return run(guarded(put(std::move(pointer)), std::move(others)));
}

// The queue of rejected rows is made by its first push, and would have an encrypted outbox's rows in clear.
Task<RequestResult<void>> PointerRow::encrypt_rejected_rows(std::span<const broker::PushItem> items) const {
  const query::StateReads& state = context_.broker.queries().state();
  const auto is_encrypted = [&](const std::string& queue) { return state.encrypts(context_.tenant, queue); };
  const auto is_secret = [&](const SourceTable& table) {
    return table.outbox &&
           (is_encrypted(table.queue) || std::ranges::any_of(table.outbox_columns.queues, is_encrypted));
  };
  if (std::ranges::none_of(tables_, is_secret)) co_return {};

  machine::ConfigureCommand configure;
  configure.queue = rejected_queue(context_.name);
  const bool has_rejected =
      std::ranges::count(items, std::string_view(configure.queue), &broker::PushItem::queue) > 0;
  if (!has_rejected || state.encrypts(context_.tenant, configure.queue)) co_return {};

  configure.integers["encryptionEnabled"] = 1;
  configure.queue_uuid = make_uuid_v7(context_.clock().wall_us(), context_.random);
  const auto outcome = co_await context_.submit(context_.command(std::move(configure)));
  if (!outcome) co_return outcome.error();
  co_return {};
}

Task<RequestResult<std::size_t>> PointerRow::run(machine::TransactionCommand transaction) {
  const auto outcome = co_await context_.submit(context_.command(std::move(transaction)));
  if (!outcome) co_return outcome.error();

  const auto* result = std::get_if<machine::TransactionOutcome>(&outcome->body);
  if (result == nullptr || result->kv.failed_index) co_return taken_over();
  if (!result->reason.empty()) co_return RequestError{error_code_named(result->reason), result->error};

  version_ = version_after(result->kv);
  co_return request::stored_messages(result->push);
}

Task<RequestResult<std::size_t>> PointerRow::push(std::span<const broker::PushItem> given, Pointer pointer,
                                                  std::vector<machine::KvOp> others) {
  // A row that a topic refused would stop the source for ever, while its replication slot grows.
  std::vector<broker::PushItem> items(given.begin(), given.end());
  StringArena names;
  request::TopicPlacement(context_.broker.queries().state().rows(), context_.tenant,
                          request::NewNames::count_as_keys)
      .place(items, names);

  request::RequestSummary summary;
  if (context_.plans != nullptr) {
    summary.add(items);
    const auto admitted =
        co_await return_to(context_.executor, context_.plans->admit(context_.tenant, summary));
    if (!admitted) co_return admitted.error();
  }

  if (auto done = co_await encrypt_rejected_rows(items); !done) co_return done.error();

  const broker::WriteService::Options limits = context_.broker.writes().options();
  const broker::PayloadEncryptor encryptor(context_.cipher, context_.broker.queries().state(),
                                           context_.tenant);
  const broker::EncodeOptions options{.wall_us = context_.clock().wall_us(),
                                      .random = context_.random,
                                      .compressors = context_.compressors,
                                      .zstd_level = limits.zstd_level,
                                      .batch_bytes_max = limits.entry_bytes_max,
                                      .encryptor = &encryptor,
                                      .state = &context_.broker.queries().state()};

  // The ids of an outbox are the application's. If a repeated one rolled the bundle back, it would do so for
  // ever.
  machine::TransactionCommand transaction;
  transaction.drops_duplicates = true;
  transaction.push = broker::encode_push(items, options).command;
  transaction.kv = guarded(put(std::move(pointer)), std::move(others));

  const auto stored = co_await run(std::move(transaction));
  if (stored && context_.plans != nullptr)
    context_.plans->meter(
        context_.tenant, summary,
        {.messages = static_cast<std::int64_t>(*stored), .request_bytes = summary.stored_bytes});
  co_return stored;
}

std::string seal_key(const Context& context, std::span<const std::string> values) {
  std::string json = wire::to_json(std::vector(values.begin(), values.end()));
  if (!query::EncryptionKeys(context.cipher, context.broker.queries().state()).active()) return json;
  return std::string(kSealedPrefix) + base64(context.cipher->encrypt(key_binding(context), json));
}

ConnectorResult<std::vector<std::string>> unseal_key(const Context& context, std::string_view sealed) {
  if (sealed.empty()) return std::vector<std::string>();

  std::optional<Bytes> json(sealed);
  if (sealed.starts_with(kSealedPrefix)) {
    const auto envelope = base64_decode(sealed.substr(kSealedPrefix.size()));
    json = envelope && context.cipher != nullptr ? context.cipher->decrypt(key_binding(context), *envelope)
                                                 : std::nullopt;
  }

  auto values = wire::from_json<std::vector<std::string>>(json.value_or(""), "a key");
  if (!values)
    return ConnectorError{Code::unseal,
                          "this node cannot decrypt how far the copy has come; add the former key to "
                          "QUEEN_ENCRYPTION_OLD_KEYS, or resync the connector"};
  return *std::move(values);
}

Task<Done> activate_key_for(Context& context, std::vector<std::string_view> queues) {
  const query::StateReads& state = context.broker.queries().state();
  const auto is_encrypted = [&](std::string_view queue) { return state.encrypts(context.tenant, queue); };
  if (context.cipher == nullptr || std::ranges::none_of(queues, is_encrypted)) co_return {};

  const query::EncryptionKeys keys(context.cipher, state);
  const auto submit = [&writes = context.broker.writes()](machine::Command command) {
    return writes.submit(std::move(command));
  };
  const Uuid id = make_uuid_v7(context.clock().wall_us(), context.random);
  const auto activated = co_await return_to(context.executor, broker::activate_key(keys, submit, id));
  if (!activated) co_return broker_error(activated.error());
  co_return {};
}

}  // namespace queen::postgres
