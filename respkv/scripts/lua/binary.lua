-- Converts between numbers and big-endian bytes, for the cmsgpack and struct libraries.

local byte, char, reverse, sub = string.byte, string.char, string.reverse, string.sub
local find, tostring = string.find, tostring
local floor, frexp, huge, ldexp = math.floor, math.frexp, math.huge, math.ldexp

local binary = {}

-- Returns an integer's low `size` bytes, at most 8; negative integers in two's complement.
function binary.integer(number, size)
  local rest = number % 2 ^ 32
  local low, middle, high = rest % 256, rest % 2 ^ 16, rest % 2 ^ 24
  local bytes = char((rest - high) / 2 ^ 24, (high - middle) / 2 ^ 16, (middle - low) / 256, low)
  if size > 4 then
    return binary.integer(floor(number / 2 ^ 32), size - 4) .. bytes
  end
  return size == 4 and bytes or sub(bytes, 5 - size)
end

-- Decodes an integer from up to 8 bytes.
function binary.to_integer(bytes, is_signed)
  local size = #bytes
  local rest, top = 0, 0
  if size == 4 or size == 8 then
    local a, b, c, d, e, f, g, h = byte(bytes, 1, 8)
    rest = ((a * 256 + b) * 256 + c) * 256 + d
    if e then
      top, rest = rest, ((e * 256 + f) * 256 + g) * 256 + h
    end
  else
    for position = size > 4 and size - 3 or 1, size do
      rest = rest * 256 + byte(bytes, position)
    end
    for position = 1, size - 4 do
      top = top * 256 + byte(bytes, position)
    end
  end
  if is_signed and size > 0 and byte(bytes, 1) >= 128 then
    if size > 4 then
      top = top - 256 ^ (size - 4)
    else
      rest = rest - 256 ^ size
    end
  end
  return top * 2 ^ 32 + rest
end

-- Rounds to the nearest integer, ties to even.
local function rounded(number)
  local whole = floor(number)
  local rest = number - whole
  return (rest > 0.5 or rest == 0.5 and whole % 2 == 1) and whole + 1 or whole
end

local function pack(number, size, exponent_bits, fraction_bits)
  local sign = (number < 0 or 1 / number < 0 or number ~= number and find(tostring(number), "^-")) and 1 or 0
  local exponent_max, bias = 2 ^ exponent_bits - 1, 2 ^ (exponent_bits - 1) - 1
  local exponent, fraction
  if number ~= number then
    exponent, fraction = exponent_max, 2 ^ (fraction_bits - 1)
  elseif number == huge or number == -huge then
    exponent, fraction = exponent_max, 0
  elseif number == 0 then
    exponent, fraction = 0, 0
  else
    local part, power = frexp(sign == 1 and -number or number)
    exponent = power - 1 + bias
    if exponent > 0 then
      fraction = rounded((part * 2 - 1) * 2 ^ fraction_bits)
    else
      exponent, fraction = 0, rounded(ldexp(part, power + bias - 1 + fraction_bits))
    end
    if fraction == 2 ^ fraction_bits then
      exponent, fraction = exponent + 1, 0
    end
    if exponent >= exponent_max then
      exponent, fraction = exponent_max, 0
    end
  end
  if size == 4 then
    return binary.integer(sign * 2 ^ 31 + exponent * 2 ^ 23 + fraction, 4)
  end
  local top = sign * 2 ^ 31 + exponent * 2 ^ 20 + floor(fraction / 2 ^ 32)
  return binary.integer(top, 4) .. binary.integer(fraction % 2 ^ 32, 4)
end

function binary.float(number)
  return pack(number, 4, 8, 23)
end

function binary.double(number)
  return pack(number, 8, 11, 52)
end

local function unpack(top, fraction, exponent_bits, fraction_bits)
  local sign = top >= 2 ^ exponent_bits and -1 or 1
  local exponent = top % 2 ^ exponent_bits
  if exponent == 2 ^ exponent_bits - 1 then
    if fraction == 0 then
      return sign * huge
    end
    return sign < 0 and 0 / 0 or -(0 / 0) -- the CPU produces a negative NaN for 0 / 0
  end
  local bias = 2 ^ (exponent_bits - 1) - 1
  if exponent == 0 then
    return sign * ldexp(fraction, 1 - bias - fraction_bits)
  end
  return sign * ldexp(1 + fraction / 2 ^ fraction_bits, exponent - bias)
end

function binary.to_float(bytes)
  local bits = binary.to_integer(bytes)
  return unpack(floor(bits / 2 ^ 23), bits % 2 ^ 23, 8, 23)
end

function binary.to_double(bytes)
  local top, rest = binary.to_integer(sub(bytes, 1, 4)), binary.to_integer(sub(bytes, 5))
  return unpack(floor(top / 2 ^ 20), top % 2 ^ 20 * 2 ^ 32 + rest, 11, 52)
end

binary.reversed = reverse

return binary
