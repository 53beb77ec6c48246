-- The `redis` library that scripts use.

local host, guard, replies = ...

local error, gcinfo, rawget, select, tonumber, tostring, type, unpack
  = error, gcinfo, rawget, select, tonumber, tostring, type, unpack
local concat, find, match, sub = table.concat, string.find, string.match, string.sub
local call = host.accelerator and host.accelerator.call or host.call
local check_call, limits = guard.check_call, guard.limits

local AT_ONCE = 50 -- arguments per call into Python, whose cost grows quadratically
local LOGGED_MAX = 8192 -- bytes of a line that redis.log writes
local NOT_ONE_TEXT = "ERR wrong number or type of arguments"

local redis = {
  LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
  REPL_NONE = 0, REPL_AOF = 1, REPL_SLAVE = 2, REPL_REPLICA = 2, REPL_ALL = 3,
  REDIS_VERSION = host.version, REDIS_VERSION_NUM = host.version_number, SERVER_NAME = "respkv",
}

-- --- commands -----------------------------------------------------------------------------------------

-- For a reply that is not a plain value, Python returns `false`, one of these names, and its data.
-- For a short list of plain values, it returns `false`, `true` and the values.
local KINDS = {
  words = replies.described,
  many_words = replies.long_described,
  many = replies.long_list,
  large = function(text)
    host.restrict()
    return text
  end,
  ended = guard.stop,
}

-- An error that the call has met before it looked for its command has only a text.
local function error_table(text, is_of_command)
  return {err = text, ignore_error_stats_update = is_of_command}
end

local function reply_of_call(value, kind, ...)
  if kind == nil then
    if value == true then
      return {ok = "OK"}
    end
    return value
  elseif kind == true then
    return {...}
  elseif kind == "error" then
    error(error_table(...), 0)
  end
  return KINDS[kind](...)
end

local function reply_of_pcall(value, kind, ...)
  if kind == "error" then
    return error_table(...)
  end
  return reply_of_call(value, kind, ...)
end

local function call_with_many(...)
  check_call(...)
  local arguments, count = {...}, select("#", ...)
  for first = 1, count, AT_ONCE do
    host.add(unpack(arguments, first, first + AT_ONCE - 1 < count and first + AT_ONCE - 1 or count))
  end
  return host.call_added()
end

function redis.call(...)
  if select("#", ...) > AT_ONCE then
    return reply_of_call(call_with_many(...))
  elseif gcinfo() > limits.careful_kib then
    check_call(...)
  end
  return reply_of_call(call(...))
end

function redis.pcall(...)
  if select("#", ...) > AT_ONCE then
    return reply_of_pcall(call_with_many(...))
  elseif gcinfo() > limits.careful_kib then
    check_call(...)
  end
  return reply_of_pcall(call(...))
end

-- --- other functions ----------------------------------------------------------------------------------

local function complain(text)
  error({err = "ERR " .. text}, 0)
end

local function is_one_text(...)
  return select("#", ...) == 1 and type((...)) == "string"
end

function redis.error_reply(...)
  if not is_one_text(...) then
    return {err = NOT_ONE_TEXT}
  end
  local text = match(..., "^%-?(%Z*)") -- Redis treats a NUL byte as the end of the string
  local space = find(text, " ", 1, true)
  local first, last = find(text, "[^\r\n]", (space or 0) + 1) or #text + 1, #text
  while last >= first and find(text, "^[\r\n]", last) do
    last = last - 1
  end
  return {err = (space and sub(text, 1, space) or "ERR ") .. sub(text, first, last)}
end

function redis.status_reply(...)
  if not is_one_text(...) then
    return {err = NOT_ONE_TEXT}
  end
  return {ok = (...)}
end

function redis.sha1hex(...)
  if select("#", ...) ~= 1 then
    complain("wrong number of arguments")
  end
  local text = ...
  check_call(text)
  return host.sha1hex(type(text) == "string" and text or type(text) == "number" and tostring(text) or "")
end

function redis.log(...)
  local level = tonumber((...))
  if select("#", ...) < 2 then
    complain("redis.log() requires two arguments or more.")
  elseif not level then
    complain("First argument must be a number (log level).")
  elseif not (level > -1 and level < 4) then
    complain("Invalid log level.")
  end
  local words, size = {}, 0
  for position = 2, select("#", ...) do
    local word = select(position, ...)
    if type(word) == "string" or type(word) == "number" then
      word = sub(word, 1, LOGGED_MAX - size)
      words[#words + 1] = word
      size = size + #word + 1
      if size >= LOGGED_MAX then
        break
      end
    end
  end
  guard.charge(500)
  host.log(level, concat(words, " "))
end

function redis.setresp(...)
  local version = guard.c_int(tonumber((...)) or 0)
  if select("#", ...) ~= 1 then
    complain("redis.setresp() requires one argument.")
  elseif version ~= 2 and version ~= 3 then
    complain("RESP version must be 2 or 3.")
  end
  host.setresp(version)
end

function redis.set_repl(...)
  local flags = tonumber((...)) or 0
  if select("#", ...) ~= 1 then
    complain("redis.set_repl() requires one argument.")
  elseif not (flags > -1 and flags < 4) then
    complain("Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.")
  end
end

function redis.replicate_commands()
  return true
end

function redis.breakpoint()
  return false
end

function redis.debug() end

function redis.acl_check_cmd(...)
  check_call(...)
  local is_allowed, problem = host.is_allowed(...)
  if problem then
    error({err = problem}, 0)
  end
  return is_allowed
end

return redis
